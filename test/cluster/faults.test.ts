import { expect } from "chai";
import type { Finding } from "../../diagnosis/finding.ts";
import { ClusterLab } from "../support/cluster-lab.ts";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import { FAULTS, type Fault } from "../support/faults.ts";
import { describeLab, eventually, sweepLabs } from "../support/lab.ts";
import { IS_FULL } from "../support/level.ts";
import { HANG_MS, TEST_LIMIT_MS } from "../support/wait.ts";

interface Diagnosis {
  /** `object: cause`, or the text of the broken hop. */
  readonly text: string;
  readonly remedy: string;
}

describeLab("fault diagnosis in a cluster", () => {
  const lab = new ClusterLab();

  before(async function () {
    this.timeout(TEST_LIMIT_MS);
    await sweepLabs();
    await lab.up("--nodes", "3");
  });
  printsLogsOfFailures(() => lab.labs.logs());
  after(() => lab.labs.clear());

  const request = async (host: number, ...command: string[]): Promise<string> =>
    (await lab.labs.run("lab", "exec", "--node", String(host), "--", "dcos-net", ...command)).stdout;
  const findings = async (host: number): Promise<Diagnosis[]> => {
    const status = JSON.parse(await request(host, "status", "--json")) as { readonly findings: readonly Finding[] };
    return status.findings.map(({ object, cause, remedy }) => ({ text: `${object}: ${cause}`, remedy }));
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

  /** Runs a remedy's first command on the host that it names (`on n2: …`). Labs do not run systemd. */
  const carryOut = async (remedy: string, host: number): Promise<void> => {
    const [, named = String(host), command = ""] = /^(?:on n(\d): )?[^`]*`([^`]+)`/.exec(remedy) ?? [];
    if (command === "systemctl restart dcos-net-agent") await lab.start(Number(named));
    else await lab.onHost(Number(named), "bash", "-c", command);
  };

  it("reports no findings initially", isHealthy);

  for (const fault of FAULTS.filter(({ isQuick }) => isQuick === true || IS_FULL)) {
    const { name, on, seenOn = on, breaks, cause, fix, after } = fault;
    it(`reports the cause and suggests a fix that works: ${name}`, async () => {
      if (typeof breaks === "string") await lab.onHost(on, "bash", "-c", breaks);
      else await breaks(lab);
      const brokenAt = performance.now();
      const all = await eventually(
        HANG_MS,
        () => diagnosis(fault),
        (each) => each.some(({ text }) => cause.test(text)),
      );
      console.log(`      named after ${((performance.now() - brokenAt) / 1000).toFixed(1)} s`);
      if (fault.isFailing) expect(JSON.parse(await request(seenOn, "status", "--json"))).to.include({ healthy: false });
      const { remedy = "" } = all.find(({ text }) => cause.test(text)) ?? {};
      expect(remedy).to.match(/\w/);
      if (fix === undefined) await carryOut(remedy, seenOn);
      else await fix(lab, remedy);
      await isHealthy();
      if (after !== undefined) await lab.onHost(on, "bash", "-c", after);
    });
  }
});
