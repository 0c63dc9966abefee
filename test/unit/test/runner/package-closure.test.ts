import { expect } from "chai";
import { findUnlistedPackages, type Package } from "../../../runner/package-closure.ts";

function installed(name: string, more: Partial<Package> = {}): Package {
  return { name, always: false, provides: "", depends: "", ...more };
}

describe("unlisted packages", () => {
  it("exclude the base system and transitive dependencies", () => {
    const packages = [
      installed("dpkg", { always: true, depends: "tar (>= 1.28)" }),
      installed("tar"),
      installed("podman", { depends: "conmon (>= 2), crun | runc (>= 1.0~)" }),
      installed("conmon", { depends: "libglib:any" }),
      installed("libglib"),
      installed("runc"),
      installed("serf"),
    ];
    expect(findUnlistedPackages(packages, ["podman"])).to.deep.equal(["serf"]);
  });

  it("exclude providers of a required virtual package", () => {
    const packages = [
      installed("zookeeper", { depends: "default-jre | java8-runtime" }),
      installed("openjdk", { provides: "java8-runtime (= 8.0), java5-runtime" }),
      installed("ant"),
    ];
    expect(findUnlistedPackages(packages, ["zookeeper"])).to.deep.equal(["ant"]);
  });
});
