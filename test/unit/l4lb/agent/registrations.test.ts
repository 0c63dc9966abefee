import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { watchDirectory } from "../../../../inventory/adapters/watch-directory.ts";
import { watchRegistrations } from "../../../../l4lb/agent/registrations.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

describe("watching container registrations", () => {
  it("reports a registration in a directory that appears later", async () => {
    const parent = mkdtempSync(join(tmpdir(), "registrations-"));
    const directory = join(parent, "l4lb");
    const clock = fakeClock();
    const seen = Promise.withResolvers<void>();
    let changes = 0;
    const watch: typeof watchDirectory = (path, onEvent) =>
      watchDirectory(path, () => {
        onEvent();
        seen.resolve();
      });
    const stop = watchRegistrations(directory, watch, clock, () => void changes++);
    try {
      mkdirSync(directory);
      await clock.advance(5000);
      writeFileSync(join(directory, "web"), "/run/netns/web");
      await seen.promise;
      expect(changes).to.equal(0);
      await clock.advance(100);
      expect(changes).to.be.at.least(1);
    } finally {
      stop();
      rmSync(parent, { recursive: true });
    }
  });
});
