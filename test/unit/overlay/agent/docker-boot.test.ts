import { expect } from "chai";
import { FORWARDING } from "../../../../firewall/forwarding/sysctls.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";
import { awaitDocker, MAX_DOCKER_WAIT_MS, shouldAwaitDocker } from "../../../../overlay/agent/docker-boot.ts";
import { OverlayReconciler } from "../../../../overlay/apply.ts";
import { newOverlayMetrics } from "../../../../overlay/metric.ts";
import { openFake } from "../../../fake-kernel/kernel.ts";
import { SILENT_LOG } from "../../../support/cluster/definition.ts";
import { fakeClock } from "../../../support/fake-clock.ts";
import { testCluster } from "../../../support/overlay/suite.ts";

const [ACTIVE, INACTIVE] = ["ActiveState=active\nJob=\n", "ActiveState=inactive\nJob=\n"];
const DAEMON_JSON = "/etc/docker/daemon.json";
const NFTABLES = '{"firewall-backend": "nftables"}';
const BOOTING = {
  forwarding: "0",
  service: "ActiveState=inactive\nJob=97\n",
  socket: INACTIVE,
  hasSystemd: true,
  hasIptablesNft: true,
  flags: "-H fd://",
  files: {} as Record<string, string>,
  docker: "on" as "on" | "off",
  host_firewall: "on" as "on" | "off",
};

function setUp(changes: Partial<typeof BOOTING> = {}) {
  const state = { ...BOOTING, ...changes };
  const options = { config: state, kernel: { sysctl: () => state.forwarding }, clock: fakeClock(), log: SILENT_LOG };
  const host = {
    hasSystemd: () => state.hasSystemd,
    hasIptablesNft: () => state.hasIptablesNft,
    readText: (path: string) => state.files[path],
    run: async (_: string, args: readonly string[]) => {
      const command = `ExecStart={ path=/usr/bin/dockerd ; argv[]=/usr/bin/dockerd ${state.flags} ; ignore_errors=no }\n`;
      if (args.includes("--property=ExecStart")) return { status: 0, stdout: command, stderr: "" };
      return { status: 0, stdout: args.includes("docker.socket") ? state.socket : state.service, stderr: "" };
    },
  };
  return { state, options, host };
}

describe("leaving IP forwarding to Docker", () => {
  const cases: [string, Partial<typeof BOOTING>, boolean][] = [
    ["Docker's start is queued", {}, true],
    ["the agent will activate Docker's socket", { service: INACTIVE, socket: ACTIVE }, true],
    ["the agent will not use Docker's socket", { service: INACTIVE, socket: ACTIVE, docker: "off" }, false],
    ["Docker is disabled or missing", { service: INACTIVE }, false],
    ["Docker is running", { service: ACTIVE, socket: ACTIVE }, false],
    ["the host is a router", { forwarding: "1" }, false],
    ["the host has no systemd", { hasSystemd: false }, false],
    ["the host uses iptables-legacy", { hasIptablesNft: false }, false],
    ["daemon.json selects nftables", { files: { [DAEMON_JSON]: NFTABLES } }, false],
    [
      "another file selects nftables",
      { flags: "--config-file /etc/d.json", files: { "/etc/d.json": NFTABLES } },
      false,
    ],
    ["a flag selects nftables", { flags: "--firewall-backend=nftables" }, false],
    ["daemon.json selects iptables", { files: { [DAEMON_JSON]: '{"firewall-backend": "iptables"}' } }, true],
    ["daemon.json is empty", { files: { [DAEMON_JSON]: "" } }, true],
    ["host_firewall is off", { host_firewall: "off" }, false],
  ];
  for (const [name, changes, expected] of cases) {
    it(`${expected ? "waits" : "does not wait"} if ${name}`, async () => {
      const { options, host } = setUp(changes);
      expect(await shouldAwaitDocker(options, host)).to.equal(expected);
    });
  }

  const endings: [string, Partial<typeof BOOTING>, number][] = [
    ["Docker enables forwarding", { forwarding: "1" }, 2000],
    ["Docker fails", { service: "ActiveState=failed\nJob=\n" }, 2000],
    ["Docker hangs until the time limit", {}, MAX_DOCKER_WAIT_MS],
  ];
  for (const [name, changes, withinMs] of endings) {
    it(`stops waiting if ${name}`, async () => {
      const { state, options, host } = setUp();
      let isDone = false;
      void awaitDocker(options, new AbortController().signal, host).then(() => {
        isDone = true;
      });
      await options.clock.advance(10_000);
      expect(isDone).to.equal(false);
      Object.assign(state, changes);
      await options.clock.advance(withinMs);
      expect(isDone).to.equal(true);
    });
  }

  it("sets up the overlay meanwhile, and enables forwarding afterwards", () => {
    const kernel = openFake();
    let isWaiting = true;
    const options = { kernel, files: linuxFiles, metrics: newOverlayMetrics(), cni: undefined };
    const reconciler = new OverlayReconciler({ ...options, defersForwarding: () => isWaiting });
    const read = () => [FORWARDING[4], FORWARDING[6]].map((path) => kernel.sysctl(path));
    const cluster = testCluster(2);
    reconciler.reconcile(cluster, "n1");
    expect(kernel.link("vtep1024")?.up).to.equal(true);
    expect(read()).to.deep.equal(["0", "0"]);
    expect(reconciler.hasDrift()).to.equal(false);
    isWaiting = false;
    expect(reconciler.reconcile(cluster, "n1").hasSameInputs, "counts as a repair").to.equal(false);
    expect(read()).to.deep.equal(["1", "1"]);
  });
});
