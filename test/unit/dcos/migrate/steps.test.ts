import { expect } from "chai";
import type { Finding } from "../../../../agent/health/finding.ts";
import { Journal } from "../../../../dcos/migrate/journal.ts";
import type { Step, StepContext } from "../../../../dcos/migrate/step.ts";
import { applySteps, isComplete, notReadyError, STEPS, undoSteps } from "../../../../dcos/migrate/steps.ts";
import { messageOf } from "../../../../lib/error.ts";
import { FakeDisk } from "../../../fake-kernel/files.ts";

/** Journals store these names. Do not reword them. */
const NAMES = ["executable", "settings", "allocations", "plugins", "watchers", "daemon", "check"];
const BEFORE = { links: [], vips: [], state: {} };

/** A migration whose steps only record that they ran. Each run reopens the journal, as a new process would. */
async function beginMigration() {
  const files = new FakeDisk().files();
  await Journal.begin(files, "/state", BEFORE);
  const journal = (): Journal | undefined => Journal.open(files, "/state");
  const run = async (direction: typeof applySteps, failAt?: string, outdated?: string): Promise<string[]> => {
    const started: string[] = [];
    const steps = STEPS.map(({ name, restartsAgent = false }): Step => {
      const action = async (): Promise<void> => {
        started.push(name);
        if (name === failAt) throw new Error("interrupted");
      };
      return { name, message: name, restartsAgent, isOutdated: () => name === outdated, apply: action, undo: action };
    });
    const context = { host: { files }, journal: journal(), config: { state_dir: "/state" } } as StepContext;
    const outcome = await direction(context, () => {}, steps).then(() => "completed", messageOf);
    expect(outcome).to.include(failAt === undefined ? "completed" : "interrupted");
    return started;
  };
  return { journal, run };
}

describe("migration steps", () => {
  it("keep their stored names", () => expect(STEPS.map(({ name }) => name)).to.deep.equal(NAMES));

  it("are incomplete on a host that release a5a9f4e migrated", () => {
    const files = new FakeDisk().files();
    const done = ["settings", "allocations", "plugins", "watchers", "daemon", "agent", "check"];
    files.makeDirectory("/state", 0o700);
    files.replace("/state/migration.json", JSON.stringify({ version: 1, done, saved: {}, ...BEFORE }));
    const journal = Journal.open(files, "/state");
    expect([journal?.isOutdated, journal?.mode, journal && isComplete(journal)]).to.deep.equal([true, "full", false]);
  });

  for (const [index, name] of NAMES.entries()) {
    it(`are all undone in reverse order after an interruption at ${name}`, async () => {
      const { journal, run } = await beginMigration();
      await run(applySteps, name);
      expect(await run(undoSteps)).to.deep.equal(NAMES.toReversed());
      expect(journal()).to.equal(undefined);
    });

    it(`resume an apply or reverse an undo that was interrupted at ${name}`, async () => {
      const { run } = await beginMigration();
      await run(applySteps, name);
      expect(await run(applySteps)).to.deep.equal(NAMES.slice(index));
      await run(undoSteps, name);
      expect(await run(applySteps)).to.deep.equal(NAMES.slice(index));
    });
  }

  it("restart the agent after a new executable, even if the upgrade is interrupted", async () => {
    const { run } = await beginMigration();
    await run(applySteps);
    expect(await run(applySteps)).to.deep.equal([]);
    expect(await run(applySteps, undefined, "allocations")).to.deep.equal(["allocations"]);
    expect(await run(applySteps, undefined, "executable")).to.deep.equal(["executable", "daemon", "check"]);
    await run(applySteps, "executable", "executable");
    expect(await run(applySteps)).to.deep.equal(["daemon", "check"]);
  });
});

describe("the error for an agent that is not ready", () => {
  it("gives the remedy of a rejection, because another attempt cannot succeed", () => {
    const findings = [{ kind: "node-untrusted", cause: "removed", remedy: "rejoin" } as Finding];
    expect(notReadyError({ news: [], findings }, "agent")).to.include({ reason: "removed", remedy: "rejoin" });
  });

  for (const [kind, role, fix] of [
    ["unassigned", "agent", "make sure that a migrated master with the same secret is running and reachable"],
    ["unassigned", "master", "fix the reported problem"],
    ["overlay-missing", "agent", "fix the reported problem"],
  ] as const) {
    it(`suggests "${fix}" for the finding ${kind} in the ${role} role`, () => {
      const finding: Finding = {
        kind,
        severity: "failing",
        area: "network",
        subjects: [],
        object: "overlay",
        cause: "cause",
        remedy: "remedy",
        since: "2024-01-01T00:00:00Z",
      };
      expect(notReadyError({ news: ["problem"], findings: [finding] }, role).remedy).to.equal(
        `${fix} and then rerun this command, or roll back with \`dcos-net migrate undo\``,
      );
    });
  }
});
