import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createTaskView } from "../../../../cluster/static/task-view.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";
import { systemClock } from "../../../../lib/clock.ts";
import { createJsonLog } from "../../../../lib/log.ts";
import { eventually } from "../../../support/lab/lab.ts";
import { HANG_MS } from "../../../support/wait.ts";

describe("a standalone task view", () => {
  const log = createJsonLog(
    "test",
    "error",
    () => new Date(),
    () => {},
  );
  const options = { node: "n1", addresses: ["10.0.0.1"], bootId: "boot", files: linuxFiles, log, clock: systemClock };

  it("loads task files and follows their changes", async () => {
    const directory = mkdtempSync(join(tmpdir(), "dcos-net-task-view-"));
    writeFileSync(join(directory, "a.json"), '{"tasks": [{"name": "shop"}]}');
    const { view, stop } = createTaskView({ ...options, directory });
    const names = async () => [...view.snapshot().inventory.registrations.values()].map(({ body }) => body.name).sort();
    try {
      await eventually(HANG_MS, names, (found) => found.join() === "shop");
      writeFileSync(join(directory, "b.json"), '{"tasks": [{"name": "till"}]}');
      await eventually(HANG_MS, names, (found) => found.join() === "shop,till");
    } finally {
      await stop();
      rmSync(directory, { recursive: true });
    }
  });
});
