import { expect } from "chai";
import type { Finding } from "../../agent/health/finding.ts";
import { FAULTS, type Fault, type RunPrinted } from "../support/diagnosis/faults.ts";
import { listCommands, Remedies } from "../support/diagnosis/remedies.ts";
import { INSPECTIONS, listPrintedCommands, RUN_BY_FAULT } from "../support/diagnosis/remedy-coverage.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, eventually } from "../support/lab/lab.ts";
import { atFullLevel, casesByLevel } from "../support/level.ts";
import { HANG_MS, REPLY_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

interface Diagnosis {
  readonly kind?: string;
  /** `object: cause`, or the text of the broken hop. */
  readonly text: string;
  readonly remedy: string;
}

describeLab("fault diagnosis in a cluster", function () {
  // A fault that stays in the lab would make every later test wait for its time limit.
  this.bail(true);
  const lab = useClusterLab();

  before(async function () {
    this.timeout(TEST_LIMIT_MS);
    await lab.up("--nodes", "3");
  });

  const request = async (host: number, ...command: string[]): Promise<string> =>
    (await lab.labs.exec({ node: String(host) }, "dcos-net", ...command)).stdout;
  const findings = async (host: number): Promise<Diagnosis[]> => {
    const status = JSON.parse(await request(host, "status", "--json")) as { readonly findings: readonly Finding[] };
    return status.findings.map(({ kind, object, cause, remedy }) => ({ kind, text: `${object}: ${cause}`, remedy }));
  };
  const isHealthy = () =>
    eventually(
      HANG_MS,
      async () => (await Promise.all([1, 2, 3].map(findings))).flat(),
      (findings) => findings.length === 0,
    );

  /** Returns the `status` finding for the fault, or the failed hop of a trace. */
  const diagnosis = async ({ on, seenOn = on, traced }: Fault): Promise<Diagnosis[]> => {
    if (traced === undefined) return findings(seenOn);
    const { broken } = JSON.parse(await request(seenOn, "trace", await traced(lab), "--json")) as {
      readonly broken?: { readonly text: string; readonly remedy?: string };
    };
    return broken === undefined ? [] : [{ text: broken.text, remedy: broken.remedy ?? "" }];
  };

  /** Runs a remedy's commands on the host that it names (`on n2: …`), and records them. Labs do not run systemd. */
  const createRunner = (remedy: string, host: number, ran: string[]): RunPrinted => {
    const named = Number(/^on n(\d): /.exec(remedy)?.[1] ?? host);
    return async (prefix, values = {}) => {
      const printed = listCommands(remedy).find((command) => command.startsWith(prefix));
      if (printed === undefined) throw new Error(`no command starts with "${prefix}" in: ${remedy}`);
      ran.push(printed);
      if (printed === "systemctl restart dcos-net-agent") return await lab.start(named).then(() => "");
      const command = Object.entries(values).reduce((text, [name, value]) => text.replace(name, value), printed);
      return await lab.onHost(named, "bash", "-c", command);
    };
  };

  it("reports no findings initially", isHealthy);

  atFullLevel(() => {
    it("suggests inspection commands that run as printed", async () => {
      const commands = new Set(listPrintedCommands().map(({ command }) => command));
      for (const command of commands) {
        if (!INSPECTIONS.test(command)) continue;
        const { status, stdout, stderr } = await lab.labs.exec({ node: "1" }, "sh", "-c", command);
        // The lab has no layer 7 load balancer to list.
        if (command === "dcos-net l7 ls") expect(stdout + stderr).to.match(/load balancer/);
        else expect(status, `${command}: ${stdout}${stderr}`).to.equal(0);
      }
    });

    it("keeps a virtual IP whose backend has lost its agent, and fails it only with the host", async () => {
      const serve = ["--", "dcos-net", "lab", "serve", "--port", "80"];
      await lab.labs.ok("lab", "run", "--node", "3", "--name", "orphan", "--vip", "11.9.9.9:80", ...serve);
      const fetch = () => lab.onHost(1, "curl", "-sSf", "-m", String(REPLY_SECONDS), "http://11.9.9.9/");
      const awaitVipFinding = (cause: RegExp) =>
        retry(async () => {
          const found = (await Remedies.inLab(lab, 1).findings()).find(({ kind }) => kind === "vip-idle");
          expect(found?.cause).to.match(cause);
          return found;
        });
      await retry(fetch);
      await lab.signal(3, "SIGKILL");
      await Remedies.inLab(lab, 1).command("node-missing", "systemctl restart");
      await fetch();
      expect(await lab.command(1, "status", "--verbose"))
        .to.include("its task stays in service")
        .and.not.include("11.9.9.9");
      await lab.plug(3, false);
      expect(await awaitVipFinding(/node n3, which does not respond/)).to.include({ severity: "failing" });
      await lab.plug(3, true);
      await lab.start(3);
      await lab.labs.ok("lab", "stop", "--name", "orphan");
      await isHealthy();
    });

    it("does not blame a task that redirects its port to a sidecar", async () => {
      const redirect =
        "nft 'table ip mesh { chain in { type nat hook prerouting priority dstnat; tcp dport 80 redirect to 8000; }; }'";
      const start = (name: string, script: string) =>
        lab.labs.ok("lab", "run", "--node", "2", "--name", name, "--vip", `/${name}:80`, "--", "sh", "-c", script);
      await start("meshed", `${redirect} && exec python3 -m http.server 8000`);
      // This task starts later, so its finding proves that both tasks have been checked.
      await start("plain", "exec python3 -m http.server 8000");
      const texts = async () => (await findings(2)).map(({ text }) => text).join("\n");
      await eventually(
        HANG_MS,
        texts,
        (text) => /task plain .*port 8000, not on 80/.test(text) && !text.includes("meshed"),
      );
      await lab.onHost(2, "curl", "-sSf", `http://${await lab.addressOf("meshed")}/`);
      for (const name of ["meshed", "plain"]) await lab.labs.ok("lab", "stop", "--name", name);
      await isHealthy();
    });
  });

  for (const fault of casesByLevel(FAULTS, ({ isQuick }) => isQuick === true)) {
    const { name, on, seenOn = on, breaks, cause, fix, after } = fault;
    it(`reports the cause and suggests a fix that works: ${name}`, async () => {
      if (typeof breaks === "string") await lab.onHost(on, "bash", "-c", breaks);
      else await breaks(lab);
      const brokenAt = performance.now();
      const isExpected = ({ kind, text }: Diagnosis) => kind === fault.kind && cause.test(text);
      const all = await eventually(
        HANG_MS,
        () => diagnosis(fault),
        (each) => each.some(isExpected),
      );
      console.log(`      named after ${((performance.now() - brokenAt) / 1000).toFixed(1)} s`);
      if (fault.isFailing) expect(JSON.parse(await request(seenOn, "status", "--json"))).to.include({ healthy: false });
      const { remedy = "" } = all.find(isExpected) ?? {};
      expect(remedy).to.match(/\w/);
      const ran: string[] = [];
      const runPrinted = createRunner(remedy, seenOn, ran);
      await (fix === undefined ? runPrinted("") : fix(lab, remedy, runPrinted));
      for (const [, prefix] of RUN_BY_FAULT.filter((entry) => entry[2] === name))
        expect(ran.map((command) => command.slice(0, prefix.length))).to.include(prefix);
      await isHealthy();
      if (after !== undefined) await lab.onHost(on, "bash", "-c", after);
      await fault.cleanUp?.(lab);
    });
  }
});
