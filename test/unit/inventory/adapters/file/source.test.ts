import {
  mkdirSync,
  mkdtempSync,
  renameSync,
  rmSync,
  symlinkSync,
  unlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { FileSource } from "../../../../../inventory/adapters/file/source.ts";
import type { Source } from "../../../../../inventory/adapters/source.ts";
import { watchDirectory } from "../../../../../inventory/adapters/watch-directory.ts";
import type { Task } from "../../../../../inventory/task.ts";
import { linuxFiles } from "../../../../../kernel/system/file.ts";
import { systemClock } from "../../../../../lib/clock.ts";
import { RecordingSink } from "../../../../support/cluster/facts-sink.ts";
import { seededRandom } from "../../../../support/random.ts";
import { SEED } from "../../../../support/seed.ts";
import { retry } from "../../../../support/wait.ts";

const random = seededRandom(SEED);

const AGENT = { id: "node-a", addresses: ["10.0.0.1"] };
/** Longer than any test, so that only inotify can detect changes. */
const NEVER = 3_600_000;

describe("the file source", () => {
  let directory = "";
  let source: Source | undefined;
  let sink = new RecordingSink();

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "task-files-"));
    sink = new RecordingSink();
  });

  afterEach(async () => {
    await source?.stop();
    rmSync(directory, { recursive: true, force: true });
  });

  function start(pollIntervalMs = NEVER, previous: readonly Task[] = []): void {
    const clock = systemClock;
    const options = { directory, agent: AGENT, files: linuxFiles, watch: watchDirectory, clock, pollIntervalMs };
    source = new FileSource({ ...options, bootId: "0123abcd-0000", random, previous });
    source.start(sink);
  }

  const write = (name: string, text: string): void => writeFileSync(join(directory, name), text);
  const define = (name: string, ...tasks: readonly string[]): void =>
    write(name, `tasks:\n${tasks.map((task) => `  - name: ${task}\n`).join("")}`);
  const names = (...expected: readonly string[]): Promise<unknown> =>
    retry(() => expect(sink.names()).to.deep.equal(expected));

  it("initially reports all tasks in YAML and JSON files", async () => {
    define("a.yaml", "one");
    define("b.YML", "two");
    write("c.json", JSON.stringify({ tasks: [{ name: "three" }] }));
    start();
    await names("one", "three", "two");
    expect(sink.calls[0]).to.equal("replace");
    expect(sink.problems).to.deep.equal([]);
  });

  it("ignores the files of Podman containers from a previous boot", async () => {
    write("podman-0123abcd-aaaaaaaaaaaa.json", JSON.stringify({ tasks: [{ name: "current" }] }));
    write("podman-4567ffff-bbbbbbbbbbbb.json", JSON.stringify({ tasks: [{ name: "previous" }] }));
    define("podman-manual.yaml", "manual");
    start();
    await names("current", "manual");
  });

  it("keeps the tasks of invalid files across a restart, until each file is corrected", async () => {
    for (const name of ["a", "b", "c", "d"]) define(`${name}.yaml`, name);
    start();
    await names("a", "b", "c", "d");
    await source?.stop();
    const previous = [...sink.tasks.values()];
    for (const name of ["a.yaml", "b.yaml"]) write(name, "tasks: [");
    write("c.yaml", "tasks: [{name: c, prots: []}]");
    define("d.yaml", "renamed");
    for (const name of ["a", "b", "c", "d"]) utimesSync(join(directory, `${name}.yaml`), 1, 1);
    sink = new RecordingSink();
    start(NEVER, previous);
    await names("a", "b", "c", "renamed");
    define("a.yaml", "corrected");
    await names("b", "c", "corrected", "renamed");
    for (const name of ["b.yaml", "c.yaml"]) unlinkSync(join(directory, name));
    await names("corrected", "renamed");
  });

  it("keeps an invalid task across a restart if another framework has a task with its ID", async () => {
    for (const name of ["a", "b"]) write(`${name}.yaml`, `{framework: ${name}, tasks: [{id: one, name: ${name}}]}`);
    start();
    await names("a", "b");
    await source?.stop();
    const previous = [...sink.tasks.values()];
    write("a.yaml", "tasks: [");
    for (const name of ["a", "b"]) utimesSync(join(directory, `${name}.yaml`), 1, 1);
    sink = new RecordingSink();
    start(NEVER, previous);
    await names("a", "b");
  });

  it("lists every invalid file, until it is corrected", async () => {
    const listFiles = () => source?.listTaskProblems?.().map(({ message }) => /\w\.yaml/.exec(message)?.[0]);
    for (const name of ["a.yaml", "b.yaml"]) write(name, "tasks: [");
    start();
    await retry(() => expect(listFiles()).to.have.members(["a.yaml", "b.yaml"]));
    define("a.yaml", "one");
    await retry(() => expect(listFiles()).to.deep.equal(["b.yaml"]));
  });

  it("reports an empty directory", async () => {
    start();
    await retry(() => expect(sink.calls).to.deep.equal(["replace"]));
  });

  it("detects added, modified and deleted files", async () => {
    start();
    await retry(() => expect(sink.calls).to.have.length(1));
    define("a.yaml", "one");
    await names("one");
    define("a.yaml", "one", "two");
    await names("one", "two");
    define("b.yaml", "three");
    unlinkSync(join(directory, "a.yaml"));
    await names("three");
    expect(sink.calls.slice(1).every((call) => call === "change")).to.equal(true);
  });

  it("detects a file replaced by rename", async () => {
    define("a.yaml", "one");
    start();
    await names("one");
    define(".a.yaml.new", "two");
    renameSync(join(directory, ".a.yaml.new"), join(directory, "a.yaml"));
    await names("two");
  });

  it("ignores editor backup and swap files", async () => {
    for (const name of [".a.yaml.swp", "a.yaml~", "#a.yaml#", ".#a.yaml", "4913", "a.yaml.bak", "a.txt", ".yaml"])
      define(name, "temporary");
    mkdirSync(join(directory, "folder.yaml"));
    define("a.yaml", "one");
    start();
    await names("one");
    expect(sink.problems).to.deep.equal([]);
  });

  it("reports an error's file, line, key and fix, and loads the other tasks", async () => {
    const bad = "tasks:\n  - name: one\n    ports:\n      - container: 80\n        protocol: tpc\n";
    write("bad.yaml", `${bad}  - name: three\n`);
    define("good.yaml", "two");
    start();
    await names("three", "two");
    expect(sink.problems).to.deep.equal([
      `cannot read task definitions in ${directory}/bad.yaml, line 5, column 9, tasks[0].ports[0].protocol: ` +
        'expected one of tcp, udp, sctp, got "tpc"; ' +
        "correct the task; it keeps its last valid definition, and the file's other tasks are loaded",
    ]);
    write("bad.yaml", bad.replace("tpc", "tcp"));
    await names("one", "two");
    expect(sink.rest).to.equal(undefined);
  });

  it("keeps an invalid task's last definition without confusing it with another task", async () => {
    write("a.yaml", "tasks: [{ name: one }, { id: x, name: two }, { name: three }]");
    start();
    await names("one", "three", "two");
    write("a.yaml", "tasks: [{ name: new, mode: wrong }, { id: x, name: two, mode: wrong }, { name: last }]");
    await names("last", "two");
    write("a.yaml", "tasks: [{ id: x, name: other }, { id: x, name: two }]");
    await names("other");
    expect(sink.problems.at(-1)).to.match(/tasks\[1\]\.id: "x" is the id of two tasks/);
  });

  it("reports a file's first errors and counts the rest", async () => {
    write("a.yaml", `tasks: [${"{ mode: host }, ".repeat(20)} { name: one }]`);
    start();
    await names("one");
    expect(sink.problems).to.have.length(9);
    expect(sink.problems.at(-1)).to.match(/a\.yaml: 12 more tasks in the file are invalid/);
  });

  it("keeps an invalid file's tasks and reloads it once corrected", async () => {
    define("a.yaml", "one");
    start();
    await names("one");
    write("a.yaml", "tasks: [");
    await retry(() => expect(sink.problems).to.have.length(1));
    expect(sink.problems[0]).to.match(/a\.yaml, line 1/);
    expect(sink.names()).to.deep.equal(["one"]);
    define("a.yaml", "two");
    await names("two");
    write("a.yaml", "tasks: [");
    await retry(() => expect(sink.problems).to.have.length(2));
  });

  it("publishes a duplicate task once and names both files", async () => {
    write("a.yaml", "tasks: [{ id: same, name: one }]");
    write("b.yaml", "tasks: [{ id: same, name: two }, { name: three }]");
    start();
    await names("one", "three");
    await retry(() => expect(sink.problems).to.have.length(1));
    expect(sink.problems[0]).to.match(/b\.yaml: the task "same" is also defined in a\.yaml, which takes precedence/);
    unlinkSync(join(directory, "a.yaml"));
    await names("three", "two");
  });

  it("rejects oversized files and symlinks", async () => {
    write("large.yaml", "#".repeat(4 * 1024 * 1024 + 1));
    define("target", "one");
    symlinkSync(join(directory, "target"), join(directory, "link.yaml"));
    define("a.yaml", "two");
    start();
    await names("two");
    expect(sink.problems.map((text) => text.replaceAll(directory, "DIR")).sort()).to.have.length(2);
    expect(sink.problems.join("\n"))
      .to.match(/large\.yaml/)
      .and.match(/link\.yaml: the path is a symlink/);
  });

  it("keeps tasks while the directory is missing, reports it once, and detects a replacement", async () => {
    define("a.yaml", "one");
    start(50);
    await names("one");
    rmSync(directory, { recursive: true });
    await retry(() => expect(sink.problems).to.have.length(1));
    await Bun.sleep(300);
    expect(sink.problems).to.have.length(1);
    expect(sink.problems[0]).to.match(/no such directory/);
    expect(sink.names()).to.deep.equal(["one"]);
    mkdirSync(directory);
    define("b.yaml", "two");
    await names("two");
  });

  it("reports nothing after stopping", async () => {
    define("a.yaml", "one");
    start(20);
    await names("one");
    await source?.stop();
    const calls = sink.calls.length;
    define("b.yaml", "two");
    await Bun.sleep(150);
    expect(sink.calls).to.have.length(calls);
  });

  it("loses nothing when hundreds of files change at once", async () => {
    start();
    for (let index = 0; index < 300; index++) define(`file-${index}.yaml`, `task-${index}`);
    await retry(() => expect(sink.tasks.size).to.equal(300));
    for (let index = 0; index < 300; index += 2) unlinkSync(join(directory, `file-${index}.yaml`));
    for (let index = 1; index < 300; index += 2) define(`file-${index}.yaml`, `new-${index}`);
    await retry(() => {
      expect(sink.tasks.size).to.equal(150);
      expect(sink.names().every((name) => name.startsWith("new-"))).to.equal(true);
    });
  });
});
