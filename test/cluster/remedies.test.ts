import { expect } from "chai";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import { describeLab, EXECUTABLE, eventually, type Finished, Labs } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { HANG_MS, TEST_LIMIT_MS } from "../support/wait.ts";

/** Extracts the dcos-net commands that an error message suggests. */
function commandsIn({ stderr }: Finished): string[][] {
  return [...stderr.matchAll(/`dcos-net ([^`]*)`/g)].map(([, words = ""]) => words.split(" "));
}

restAtFullLevel();

describeLab("the suggested fix for an error in a cluster", function () {
  this.timeout(TEST_LIMIT_MS);
  let labs: Labs;

  before(async () => {
    labs = new Labs();
    await labs.ok("lab", "up", "--nodes", "1");
  });
  printsLogsOfFailures(() => labs.logs());
  after(() => labs.clear());

  const onHost = (words: readonly string[], ...variables: readonly string[]) =>
    labs.exec({ node: "1" }, "env", ...variables, "dcos-net", ...words);
  const fails = async (run: Promise<Finished>, message: string): Promise<Finished> => {
    const finished = await run;
    expect(finished.status, finished.stdout).to.be.greaterThan(0);
    expect(finished.stderr).to.include(message);
    return finished;
  };

  it("starts a missing lab and tears down a conflicting one", async () => {
    const absent = await fails(labs.run("lab", "status", "--lab", "two"), "start the lab with");
    const [up = []] = commandsIn(absent);
    await labs.ok(...up, "--nodes", "1");
    const [down = []] = commandsIn(await fails(labs.run(...up), "take it down with"));
    await labs.ok(...down);
    await fails(labs.run(...down), "select a lab with --lab");
  });

  it("stops a container with a conflicting name, and finds a valid host and overlay", async () => {
    const run = ["lab", "run", "--node", "1", "--name", "web"];
    const sleep = ["--", "sleep", "1h"];
    await labs.ok(...run, ...sleep);
    const [stop = []] = commandsIn(await fails(labs.run(...run, ...sleep), "stop it with"));
    await labs.ok(...stop);
    const { stderr: hosts } = await fails(labs.run(...run, "--node", "7", ...sleep), "select a host with --node");
    const { stderr: overlays } = await fails(
      labs.run(...run, "--overlay", "x", ...sleep),
      "select an existing overlay with --overlay",
    );
    const [host = "", overlay = ""] = [/hosts: (\w+)/.exec(hosts)?.[1], /overlays: (\w+)/.exec(overlays)?.[1]];
    await labs.ok(...run, "--node", host, "--overlay", overlay, ...sleep);
  });

  for (const [invalid, message] of [
    [["vip", "show", "none"], "no virtual IP has this name"],
    [["node", "forget", "n9"], "no node has this ID or name"],
    [["drain", "task", "none"], "no task has this ID"],
    [["ping", "none"], "see `dcos-net vip ls`"],
    [["ipam", "gc", "--network", "none"], "see `dcos-net ipam show`"],
  ] as const) {
    it(`is a working command after \`${invalid.join(" ")}\``, async () => {
      const commands = commandsIn(await fails(onHost(invalid), message));
      expect(commands).to.not.be.empty;
      for (const words of commands.filter(([first]) => first !== "trace"))
        expect(await onHost(words), words.join(" ")).to.include({ status: 0 });
    });
  }

  it("lists valid query types", async () => {
    const invalid = await fails(onHost(["dns", "query", "leader.mesos", "FOO"]), "use A, AAAA, SRV");
    expect(invalid.status).to.equal(2);
    const types = /use ([A-Z, ]+) or/.exec(invalid.stderr)?.[1]?.split(", ") ?? [];
    for (const type of types) expect((await onHost(["dns", "query", "thisdcos.directory", type])).stderr).to.equal("");
  });

  it("finds the API at its configured address, and enables the API", async () => {
    await fails(
      onHost(["node", "ls", "--api", "127.0.0.1:1"]),
      "check that the agent is running with `dcos-net status`",
    );
    await fails(onHost(["node", "ls"], "DCOS_NET_API_ADDRESS="), "dcos-net config set api_address 127.0.0.1");
    expect((await onHost(["node", "ls"], "DCOS_NET_API_ADDRESS=127.0.0.1")).status).to.equal(0);
  });

  it("mentions root if the command requires it", async () => {
    const asNobody = Bun.spawnSync(["setpriv", "--reuid=65534", "--clear-groups", EXECUTABLE, "cleanup", "--dry-run"]);
    expect([asNobody.exitCode, asNobody.stderr.toString()]).to.deep.equal([
      1,
      "dcos-net: cannot clean up this host: this needs root; run it with sudo\n",
    ]);
  });

  it("lets cleanup succeed by stopping the agent", async () => {
    const clean = () => onHost(["cleanup", "--force", "--cni-bin-dir", `${labs.root}/no-plugins`]);
    const { stderr } = await fails(clean(), "stop the agent first");
    const pid = Number(/an agent is already running as process (\d+)/.exec(stderr)?.[1]);
    process.kill(pid, "SIGTERM");
    const cleaned = await eventually(HANG_MS, clean, (result) => !result.stderr.includes("stop the agent first"));
    expect(cleaned.status, cleaned.stderr).to.equal(0);
  });
});
