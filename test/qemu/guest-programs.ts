import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { expect } from "chai";
import { buildDeb } from "../hosts/deb.ts";
import { QemuHost } from "../hosts/qemu-host.ts";

/**
 * Boots a machine that has Bun and the programs in /suite. TypeScript programs are bundled. The paths are relative to
 * this directory. `data` has further files by their path in the machine.
 */
export async function bootWithPrograms(
  programs: readonly string[],
  data: Record<string, Blob> = {},
  qemuOptions = "",
): Promise<QemuHost> {
  const files: Record<string, Blob> = { ...data, "/suite/bun": Bun.file(process.execPath) };
  for (const program of programs) {
    const path = join(import.meta.dir, program);
    files[`/suite/${basename(program)}`] = program.endsWith(".ts")
      ? new Blob((await Bun.build({ entrypoints: [path], target: "bun" })).outputs)
      : Bun.file(path);
  }
  const directory = mkdtempSync(join(tmpdir(), "deb-"));
  try {
    return await QemuHost.start(await buildDeb(directory), files, qemuOptions);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/** Runs a bundled program that calls `runGuestSuites`, prints its output, and expects it to pass. */
export async function expectGuestSuites(vm: QemuHost, program: string, setup: string): Promise<void> {
  expect(await runGuestProgram(vm, program, setup)).to.match(/ [1-9]\d* passing/);
}

/** Runs a bundled program with its arguments, and expects it to succeed. Prints and returns its output. */
export async function runGuestProgram(vm: QemuHost, program: string, setup: string): Promise<string> {
  // The programs take longer than one script may, so they run in the background.
  await vm.must(`
    ${setup}
    chmod 755 /suite/bun; uname -r >/run/suite.log
    export DCOS_NET_EXECUTABLE=$(command -v dcos-net)
    (set +e; /suite/bun /suite/${program}; echo $? >/run/suite.status) >>/run/suite.log 2>&1 &`);
  let [output, status] = ["", ""];
  while (status === "") {
    status = await vm.must("sleep 3; cat /run/suite.status 2>/dev/null || true");
    const log = await vm.must("cat /run/suite.log");
    process.stdout.write(log.slice(output.length));
    output = log;
  }
  expect(status, output).to.equal("0");
  return output;
}
