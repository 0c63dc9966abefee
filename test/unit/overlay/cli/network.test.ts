import { expect } from "chai";
import { createApp } from "../../../../agent/cli/app.ts";
import { FEATURES } from "../../../../cli/features.ts";
import { FakeDisk } from "../../../fake-kernel/files.ts";
import { runCommandLine } from "../../../support/agent/command-line.ts";

describe("dcos-net network create", () => {
  for (const [file, dryRun, isMentioned] of [
    ["/usr/bin/nomad", false, true],
    ["/etc/nomad.d", false, true],
    ["/usr/bin/nomad", true, false],
    ["/usr/bin/podman", false, false],
  ] as const) {
    it(`${isMentioned ? "mentions" : "omits"} SIGHUP with ${file}${dryRun ? " in a dry run" : ""}`, async () => {
      const result = { network: { name: "shop" }, dryRun, pendingOn: [] };
      const headers = { "x-content-type-options": "nosniff" };
      using api = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => Response.json(result, { headers }) });
      const files = new FakeDisk().files();
      for (const directory of ["/usr/bin", "/etc"]) files.makeDirectory(directory);
      files.write(file, "");
      const notes: string[] = [];
      const out = { line: () => {}, note: (text: string) => void notes.push(text) };
      const app = Object.create(createApp(FEATURES, out, { PATH: "/usr/bin" }), { files: { value: files } });
      expect(
        await runCommandLine(["network", "create", "shop", "--api", `127.0.0.1:${api.port}`], app),
        notes.join(),
      ).to.equal(0);
      expect(notes.join().includes("SIGHUP")).to.equal(isMentioned);
    });
  }
});
