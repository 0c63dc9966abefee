import { expect } from "chai";
import { chooseDataplane, type DataplaneFactories } from "../../../l4lb/choose-dataplane.ts";
import type { Dataplane, DataplaneKind } from "../../../l4lb/dataplane.ts";
import { NetError } from "../../../lib/error.ts";
import { openFake } from "../../fake-kernel/kernel.ts";
import { MemoryDataplane } from "../../support/l4lb/vip-dataplane.ts";

const kernel = openFake();
const plane: Dataplane = new MemoryDataplane();
const missing = (kind: DataplaneKind) => (): Dataplane => {
  throw new NetError("unsupported", { tried: `open ${kind}`, reason: "not in this kernel" });
};

describe("chooseDataplane", () => {
  it("selects the first supported data plane and explains the skipped ones", () => {
    const openers: DataplaneFactories = new Map([
      ["socket", missing("socket")],
      ["nftables", () => plane],
    ] as const);
    const { dataplane, reason } = chooseDataplane(openers, kernel, "auto");
    expect(dataplane).to.equal(plane);
    expect(reason).to.equal("selected automatically; socket is unavailable: cannot open socket: not in this kernel");
  });

  it("reports missing features of the selected data plane", () => {
    const limited = new MemoryDataplane();
    const prepare = () => ({ created: [], missingFeatures: ["masquerading: no tables"] });
    const openers: DataplaneFactories = new Map([["ipvs", () => Object.assign(limited, { prepare })]] as const);
    expect(chooseDataplane(openers, kernel, "ipvs").reason).to.equal(
      "selected by the l4lb setting; running without masquerading: no tables",
    );
  });

  it("uses an explicitly configured data plane without fallback", () => {
    const openers: DataplaneFactories = new Map([
      ["socket", missing("socket")],
      ["nftables", () => plane],
    ] as const);
    expect(chooseDataplane(openers, kernel, "nftables").reason).to.equal("selected by the l4lb setting");
    expect(() => chooseDataplane(openers, kernel, "socket")).to.throw("not in this kernel");
  });

  it("lists every error if no data plane is available", () => {
    const openers: DataplaneFactories = new Map([
      ["socket", missing("socket")],
      ["ipvs", missing("ipvs")],
    ] as const);
    expect(() => chooseDataplane(openers, kernel, "auto")).to.throw(
      /open socket: not in this kernel.*open ipvs: not in/,
    );
  });
});
