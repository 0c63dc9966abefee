import { expect } from "chai";
import type { Finding } from "../../../diagnosis/finding.ts";
import { messageOf } from "../../../lib/error.ts";
import { Journal } from "../../../migrate/journal.ts";
import {
  applySteps,
  isComplete,
  notReadyError,
  STEPS,
  type Step,
  type StepContext,
  undoSteps,
} from "../../../migrate/steps.ts";
import { FakeDisk } from "../../fake-kernel/files.ts";

/** Released versions store these names in the journal. Do not reword them. */
const NAMES = ["settings", "allocations", "plugins", "watchers", "daemon", "agent", "check"];
const BEFORE = { links: [], vips: [], state: {} };

/** A migration whose steps only record that they ran. Each run reopens the journal, as a new process would. */
async function beginMigration() {
  const files = new FakeDisk().files();
  await Journal.begin(files, "/state", BEFORE);
  const journal = (): Journal | undefined => Journal.open(files, "/state");
  const run = async (direction: typeof applySteps, failAt?: string): Promise<string[]> => {
    const started: string[] = [];
    const steps = NAMES.map((name): Step => {
      const action = async (): Promise<void> => {
        started.push(name);
        if (name === failAt) throw new Error("interrupted");
      };
      return { name, message: name, apply: action, undo: action };
    });
    const outcome = await direction({ journal: journal() } as StepContext, () => {}, steps).then(
      () => "completed",
      messageOf,
    );
    expect(outcome).to.include(failAt === undefined ? "completed" : "interrupted");
    return started;
  };
  return { journal, run };
}

describe("migration steps", () => {
  it("match the journal of a released version", () => {
    const files = new FakeDisk().files();
    files.makeDirectory("/state", 0o700);
    files.replace("/state/migration.json", JSON.stringify({ version: 1, done: NAMES, saved: {}, ...BEFORE }));
    const journal = Journal.open(files, "/state");
    expect(journal && isComplete(journal)).to.equal(true);
    expect(STEPS.map(({ name }) => name)).to.deep.equal(NAMES);
  });

  for (const [index, name] of NAMES.entries()) {
    it(`are undone in reverse order, starting with the interrupted step ${name}`, async () => {
      const { journal, run } = await beginMigration();
      const started = await run(applySteps, name);
      expect(await run(undoSteps)).to.deep.equal(started.toReversed());
      expect(journal()).to.equal(undefined);
    });

    it(`resume in both directions after an interruption at ${name}`, async () => {
      const { run } = await beginMigration();
      await run(applySteps, name);
      expect(await run(applySteps)).to.deep.equal(NAMES.slice(index));
      await run(undoSteps, name);
      expect((await run(undoSteps)).toReversed()).to.include.ordered.members(NAMES.slice(0, index + 1));
    });
  }
});

describe("the error for an agent that is not ready", () => {
  for (const [kind, role, fix] of [
    ["unassigned", "agent", "make sure that a migrated master is running and reachable"],
    ["unassigned", "master", "fix the reported problem"],
    ["overlay-missing", "agent", "fix the reported problem"],
  ] as const) {
    it(`suggests "${fix}" for the finding ${kind} in the ${role} role`, () => {
      const finding: Finding = {
        kind,
        severity: "failing",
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
