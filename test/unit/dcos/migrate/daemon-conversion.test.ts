import { copyFileSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { identifyProcess } from "../../../../agent/host/process.ts";
import {
  findConvertedDaemon,
  prepareConversion,
  prepareReversal,
  removeConversion,
} from "../../../../dcos/migrate/daemon-conversion.ts";
import type { UndoContext } from "../../../../dcos/migrate/step.ts";
import { FakeDisk } from "../../../fake-kernel/files.ts";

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

describe("converting the publisher back", () => {
  let directory = "";
  let daemon: Bun.Subprocess;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "reversal-"));
    // The script recognizes the daemon by its process name.
    copyFileSync("/bin/sh", join(directory, "beam.smp"));
    daemon = Bun.spawn([join(directory, "beam.smp"), "-c", "read line"], { stdin: "pipe" });
  });
  afterEach(() => {
    daemon.kill("SIGKILL");
    rmSync(directory, { recursive: true });
  });

  /** Prepares a reversal whose `eval` command prints `output`. */
  function prepare(output: string) {
    const program = join(directory, "dcos-net-env");
    const source = `#!/bin/sh\nif [ "$1" = eval ]; then echo '${output}'; else echo "$1 $$"; fi\n`;
    writeFileSync(program, source, { mode: 0o755 });
    const files = new FakeDisk().files();
    for (const path of ["/run", `/proc/${daemon.pid}`]) files.makeDirectory(path);
    files.write(`/proc/${daemon.pid}/comm`, "beam.smp\n");
    const units = { read: () => `[Service]\nExecStart=${program} foreground` };
    prepareReversal({ files, units } as unknown as UndoContext["host"], identifyProcess(daemon.pid) ?? expect.fail());
    const read = (path: string): string => new TextDecoder().decode(files.read(path));
    writeFileSync(join(directory, "dcos-net-publisher.pid"), read("/run/dcos-net-publisher.pid"));
    const script = read("/run/dcos-net-convert.sh").replaceAll("/run/", `${directory}/`);
    /** Runs the unit's start command. Returns its output and the unit's main process. */
    const start = async () => {
      const printed = await new Response(Bun.spawn(["sh", "-c", script]).stdout).text();
      return { printed, pid: Number(readFileSync(join(directory, "dcos-net-convert.pid"), "utf8")) };
    };
    return { files, start };
  }

  it("makes the running daemon the unit's main process", async () => {
    const { files, start } = prepare("{dcos_net,converted}");
    expect(findConvertedDaemon(files)?.pid, "for a repeated undo").to.equal(daemon.pid);
    expect([(await start()).pid, daemon.signalCode]).to.deep.equal([daemon.pid, null]);
    expect(existsSync(join(directory, "dcos-net-publisher.pid"))).to.equal(false);
    expect([removeConversion(files), files.list("/run/systemd/system")]).to.deep.equal([true, []]);
  });

  it("replaces a daemon that cannot be converted", async () => {
    const [{ printed, pid }] = await Promise.all([prepare("{badmatch,[]}").start(), daemon.exited]);
    expect([printed, daemon.signalCode]).to.deep.equal([`foreground ${pid}\n`, "SIGKILL"]);
  });

  it("starts a new daemon if the converted one has exited", async () => {
    const { files, start } = prepare("{dcos_net,converted}");
    daemon.kill("SIGKILL");
    await daemon.exited;
    const { printed, pid } = await start();
    expect([printed, findConvertedDaemon(files)]).to.deep.equal([`foreground ${pid}\n`, undefined]);
  });
});
