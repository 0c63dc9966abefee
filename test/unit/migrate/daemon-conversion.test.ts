import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { prepareConversion, removeConversion } from "../../../migrate/daemon-conversion.ts";
import type { UndoContext } from "../../../migrate/step.ts";
import { FakeDisk } from "../../fake-kernel/files.ts";

describe("converting the DC/OS daemon", () => {
  let directory = "";
  let daemon: Bun.Subprocess;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "conversion-"));
    daemon = Bun.spawn(["sleep", "1000"]);
  });
  afterEach(() => {
    daemon.kill("SIGKILL");
    rmSync(directory, { recursive: true });
  });

  /** Prepares a conversion whose `eval` command prints `output`. */
  function prepare(output: string, name = "beam.smp") {
    const program = join(directory, "dcos-net-env");
    writeFileSync(program, `#!/bin/sh\necho "$2" >${directory}/expression; echo '${output}'\n`, { mode: 0o755 });
    const files = new FakeDisk().files();
    for (const path of ["/run", `/proc/${daemon.pid}`]) files.makeDirectory(path);
    files.write(`/proc/${daemon.pid}/comm`, `${name}\n`);
    const units = { read: () => `[Service]\nExecStart=${program} foreground`, mainPid: () => daemon.pid };
    const conversion = prepareConversion({ files, units } as unknown as UndoContext["host"]);
    const script = new TextDecoder()
      .decode(files.read("/run/dcos-net-convert.sh"))
      .replaceAll("/run/", `${directory}/`);
    const stop = (pid: number) =>
      Bun.spawn(["sh", "-c", script], { env: { PATH: process.env["PATH"], MAINPID: `${pid}` }, stdout: "ignore" })
        .exited;
    return { files, conversion, stop };
  }

  it("leaves a converted daemon running, and removes its own files", async () => {
    const { files, stop } = prepare("{dcos_net,converted}");
    expect([await stop(daemon.pid), daemon.signalCode]).to.deep.equal([0, null]);
    expect(readFileSync(join(directory, "expression"), "utf8")).to.include("dcos_rest, port, 62081");
    expect(readFileSync(join(directory, "dcos-net-convert.done"), "utf8")).to.equal("");
    expect([removeConversion(files), removeConversion(files)]).to.deep.equal([true, false]);
    expect(files.list("/run/systemd/system")).to.deep.equal([]);
  });

  it("kills a daemon that cannot be converted", async () => {
    const { conversion, stop } = prepare("{badmatch,[]}");
    await Promise.all([stop(daemon.pid), daemon.exited, conversion?.finished()]);
    expect(daemon.signalCode).to.equal("SIGKILL");
  });

  it("stops a later main process gracefully", async () => {
    const agent = Bun.spawn(["sleep", "1000"]);
    await Promise.all([prepare("").stop(agent.pid), agent.exited]);
    expect([agent.signalCode, daemon.signalCode]).to.deep.equal(["SIGTERM", null]);
  });

  it("does nothing if the main process is not the Erlang daemon", () => {
    expect(prepare("", "dcos-net").conversion).to.equal(undefined);
  });
});
