import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { createL4lbPlugin } from "../../../cni/l4lb.ts";
import type { Plugin } from "../../../cni/protocol.ts";
import { linuxFiles } from "../../../kernel/system/file.ts";
import { formatPrefix } from "../../../lib/address.ts";
import type { FakeKernel } from "../../fake-kernel/kernel.ts";
import { callPlugin, cniMachine, errorOf, NETNS, recordingPlugin } from "../../support/cni/host.ts";

const PREVIOUS = { cniVersion: "1.0.0", ips: [{ address: "10.1.0.5/16" }] };

describe("the l4lb plugin", () => {
  let directory = "";
  beforeEach(() => {
    directory = join(mkdtempSync(join(tmpdir(), "dcos-net-l4lb-")), "l4lb");
  });
  afterEach(() => rmSync(join(directory, ".."), { recursive: true }));

  const chained = (changes: object = {}) => ({
    name: "net",
    cniVersion: "1.0.0",
    type: "dcos-l4lb",
    minuteman: { path: directory },
    prevResult: PREVIOUS,
    ...changes,
  });

  function run(kernel: FakeKernel, verb: string, stdin: object, delegate?: Plugin, env = {}) {
    const plugin = createL4lbPlugin((type) => (type === "recorder" ? delegate : undefined));
    return callPlugin(plugin, { kernel, stdin, files: linuxFiles, env: { CNI_COMMAND: verb, ...env } });
  }

  function container(kernel: FakeKernel): FakeKernel {
    const netns = kernel.openNetns(NETNS);
    if (netns === undefined) throw new Error("the machine has no container");
    return kernel.within(netns);
  }

  it("sets up the device and loopback, then registers the namespace", () => {
    const kernel = cniMachine();
    for (let times = 0; times < 2; times++) {
      const outcome = run(kernel, "ADD", chained());
      expect(JSON.parse(outcome.stdout)).to.deep.equal(PREVIOUS);
    }
    expect(container(kernel).link("minuteman")).to.include({ up: true, kind: "dummy" });
    expect(container(kernel).link("lo")?.up).to.equal(true);
    expect(readFileSync(join(directory, "c1"), "utf8")).to.equal(NETNS);
    expect(readdirSync(directory)).to.deep.equal(["c1"]);
    expect(run(kernel, "CHECK", chained())).to.include({ exitCode: 0 });
  });

  it("removes the device and registration idempotently on DEL, even without a namespace", () => {
    const kernel = cniMachine();
    run(kernel, "ADD", chained());
    for (let times = 0; times < 2; times++) {
      expect(run(kernel, "DEL", chained())).to.include({ exitCode: 0, stdout: "" });
      expect(container(kernel).link("minuteman")).to.equal(undefined);
      expect(existsSync(join(directory, "c1"))).to.equal(false);
    }
    expect(run(kernel, "DEL", chained(), undefined, { CNI_NETNS: "" })).to.include({ exitCode: 0 });
    expect(run(kernel, "DEL", chained({ spartan: { dataDir: directory } }))).to.include({ exitCode: 0 });
  });

  it("connects the container through a delegate with the DC/OS configuration format", () => {
    const kernel = cniMachine();
    const { plugin, reached } = recordingPlugin();
    const stdin = {
      name: "net",
      cniVersion: "0.3.1",
      spartan: false,
      minuteman: { enable: true, path: directory },
      delegate: { type: "recorder" },
    };
    for (const verb of ["ADD", "DEL"]) expect(run(kernel, verb, stdin, plugin), verb).to.include({ exitCode: 0 });
    expect(reached).to.deep.equal(["ADD", "DEL"]);
    expect(existsSync(join(directory, "c1"))).to.equal(false);
  });

  describe("with the DNS link", () => {
    const config = () => ({
      ...chained({ prevResult: undefined, spartan: { dataDir: join(directory, "..") } }),
      delegate: { type: "recorder" },
    });
    const listLeases = () => readdirSync(join(directory, "../spartan-network")).filter((name) => /^\d/.test(name));
    const listRoutes = (kernel: FakeKernel) => kernel.routes({ family: 4 }).map(({ dst }) => formatPrefix(dst));
    const { plugin } = recordingPlugin();

    it("routes between the container and the DNS addresses until DEL, even without a namespace", () => {
      for (const env of [{}, { CNI_NETNS: "" }]) {
        const kernel = cniMachine();
        expect(run(kernel, "ADD", config(), plugin)).to.include({ exitCode: 0 });
        expect(listRoutes(container(kernel))).to.have.members([1, 2, 3, 4].map((last) => `198.51.100.${last}/32`));
        expect(listLeases()).to.have.length(1);
        expect(listRoutes(kernel)).to.deep.equal([`${listLeases()[0]}/32`]);
        for (let times = 0; times < 2; times++) expect(run(kernel, "DEL", config(), plugin, env).exitCode).to.equal(0);
        expect([listLeases(), listRoutes(kernel), listRoutes(container(kernel))].flat()).to.deep.equal([]);
      }
    });

    it("detects a missing link on CHECK", () => {
      const kernel = cniMachine();
      const stdin = chained({ spartan: { dataDir: join(directory, "..") } });
      run(kernel, "ADD", stdin);
      expect(run(kernel, "CHECK", stdin)).to.include({ exitCode: 0 });
      container(kernel).apply([{ do: "link.delete", dev: "spartan" }]);
      expect(errorOf(run(kernel, "CHECK", stdin)).code).to.equal(114);
    });

    it("releases the link and its address if ADD fails", () => {
      const kernel = cniMachine();
      kernel.failNext("EPERM", "address.add");
      expect(run(kernel, "ADD", config(), plugin)).to.not.include({ exitCode: 0 });
      expect(container(kernel).link("spartan")).to.equal(undefined);
      expect(listLeases()).to.deep.equal([]);
    });
  });

  it("rolls back completely, including the delegate, if ADD fails", () => {
    const kernel = cniMachine();
    const { plugin, reached } = recordingPlugin();
    for (const errno of ["EPERM", "EPERM"]) kernel.failNext(errno, "link.add");
    const stdin = { ...chained({ prevResult: undefined, spartan: false }), delegate: { type: "recorder" } };
    expect(errorOf(run(kernel, "ADD", stdin, plugin)).code).to.equal(116);
    expect(reached).to.deep.equal(["ADD", "DEL"]);
    expect(existsSync(join(directory, "c1"))).to.equal(false);
    expect(container(kernel).link("minuteman")).to.equal(undefined);
  });

  it("only passes the result through if disabled", () => {
    const kernel = cniMachine();
    const outcome = run(kernel, "ADD", chained({ minuteman: { enable: false, path: directory } }));
    expect(JSON.parse(outcome.stdout)).to.deep.equal(PREVIOUS);
    expect(existsSync(directory)).to.equal(false);
    expect(container(kernel).link("minuteman")).to.equal(undefined);
  });

  it("detects a missing registration or device on CHECK", () => {
    for (const damage of [
      () => rmSync(join(directory, "c1")),
      () => writeFileSync(join(directory, "c1"), "/run/netns/other"),
      (kernel: FakeKernel) => container(kernel).apply([{ do: "link.delete", dev: "minuteman" }]),
    ]) {
      const kernel = cniMachine();
      run(kernel, "ADD", chained());
      damage(kernel);
      expect(errorOf(run(kernel, "CHECK", chained())).code).to.equal(114);
    }
  });

  it("removes registrations of deleted namespaces on GC", () => {
    const kernel = cniMachine();
    run(kernel, "ADD", chained());
    writeFileSync(join(directory, "gone"), "/run/netns/gone");
    writeFileSync(join(directory, "empty"), "");
    const stdin = { ...chained({ cniVersion: "1.1.0", prevResult: undefined }), "cni.dev/valid-attachments": [] };
    expect(run(kernel, "GC", stdin)).to.include({ exitCode: 0 });
    expect(readdirSync(directory)).to.deep.equal(["c1"]);
  });

  it("rejects unsupported and invalid configurations before making changes", () => {
    const invalid: readonly [object, number][] = [
      [chained({ spartan: "yes" }), 7],
      [chained({ prevResult: undefined }), 7],
      [chained({ minuteman: { path: "relative" } }), 7],
      [chained({ minuteman: { enable: "yes" } }), 7],
    ];
    for (const [stdin, code] of invalid) {
      const kernel = cniMachine();
      expect(errorOf(run(kernel, "ADD", stdin)).code, JSON.stringify(stdin)).to.equal(code);
      expect(container(kernel).link("minuteman")).to.equal(undefined);
      expect(existsSync(directory)).to.equal(false);
    }
  });
});
