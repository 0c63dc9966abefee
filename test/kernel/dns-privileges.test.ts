import { chmodSync, copyFileSync, mkdirSync, mkdtempSync, readdirSync, readlinkSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import { identifyProcess, isAlive } from "../../agent/host/process.ts";
import { processDirectory, readRegistration, socketPath } from "../../dns/agent/process/registration.ts";
import { CHANNEL_SOCKET, Channel } from "../../dns/process/channel.ts";
import { SETTINGS_KEY } from "../../dns/process/tables.ts";
import { createDcosZone } from "../../dns/zone.ts";
import { openLinux } from "../../kernel/linux.ts";
import { openSocket, tryConnect, trySetOption } from "../../kernel/sockets/options.ts";
import { AF_INET, SO, SOCK, SOL_SOCKET } from "../../kernel/sockets/socket.ts";
import { forbidConnecting, openTcpListener } from "../../kernel/sockets/tcp-listener.ts";
import { errnoName } from "../../kernel/system/errno.ts";
import { trySystemCall } from "../../kernel/system/ffi.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { parseIp } from "../../lib/address.ts";
import { SERVER_SETTINGS } from "../support/dns/dns-service.ts";
import { expectUnprivileged, waitForSavedName } from "../support/dns/lab-dns-process.ts";
import { type Namespace, Namespaces } from "../support/kernel/namespaces.ts";
import { EXECUTABLE } from "../support/lab/lab.ts";
import { needsRoot } from "../support/needs-root.ts";
import { HANG_MS, retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

const NOBODY = 65_534;
const RECORD = { name: "web.test", ttl: 5, data: { type: "A", address: "9.0.0.1" } } as const;

async function run({ kernel }: Namespace, ...command: string[]): Promise<string> {
  const { stdout, stderr } = kernel.enter(() => Bun.spawn(command, { cwd: "/", stderr: "pipe" }));
  return (await Promise.all([stdout.text(), stderr.text()])).join("").trim();
}

async function expectHarmlessDescriptors(pid: number): Promise<void> {
  const open = await retry(() => readdirSync(`/proc/${pid}/fd`).map((fd) => readlinkSync(`/proc/${pid}/fd/${fd}`)));
  const harmless = /^(?:socket:|anon_inode:|pipe:|\/dev\/(?:null|urandom)$|\/proc\/\d+\/statm$)/;
  expect(open.filter((target) => !harmless.test(target))).to.deep.equal([]);
}

describe("the privileges of the DNS process", function () {
  this.timeout(TEST_LIMIT_MS);
  const brokers: Bun.Subprocess[] = [];
  let directory: string;
  let namespaces: Namespaces;
  let host: Namespace;
  let container: Namespace;

  before(needsRoot);
  beforeEach(() => {
    directory = mkdtempSync(`${tmpdir()}/dns-`);
    mkdirSync(processDirectory(directory));
    namespaces = new Namespaces(openLinux(), directory);
    [host, container] = [namespaces.open("host"), namespaces.open("container")];
    host.kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
  });
  afterEach(async () => {
    for (const broker of brokers) broker.kill("SIGKILL");
    await Promise.all(brokers.splice(0).map(({ exited }) => exited));
    namespaces.close();
    rmSync(directory, { recursive: true });
  });

  /** The test is the supervisor. */
  function startBroker(...program: string[]): Bun.Subprocess {
    const command = [...program, "dns", "process", directory, "a", "test", String(process.pid)];
    const broker = host.kernel.enter(() => Bun.spawn(command, { stderr: "ignore" }));
    brokers.push(broker);
    return broker;
  }

  /** Acts as an agent, which then stops. */
  async function serve(): Promise<readonly string[] | undefined> {
    const unix = socketPath(directory, identifyProcess(process.pid) ?? expect.fail());
    const channel = new Channel(await retry(() => Bun.connect({ unix, socket: CHANNEL_SOCKET })), { onClose() {} });
    const entry = { endpointId: "e", namespacePath: container.path, hostLink: "absent", network: "red", addresses: [] };
    await channel.call("update", [
      { table: "containers", key: "e", entry },
      { table: "records", key: "web", entry: [RECORD] },
      { table: "zones", key: "test", entry: createDcosZone("test") },
      {
        table: "settings",
        key: SETTINGS_KEY,
        entry: { ...SERVER_SETTINGS, listen: ["127.0.0.1:53", "127.0.0.1:61053"] },
      },
    ]);
    await channel.call("serve");
    return (await channel.call("report").finally(() => channel.close()))?.problems;
  }

  const findProcess = () => readRegistration(linuxFiles, directory) ?? expect.fail("no process is registered");

  async function expectAnswers(): Promise<void> {
    for (const transport of ["+notcp", "+tcp"]) {
      expect(await run(host, "dig", "+short", transport, "@127.0.0.1", RECORD.name)).to.equal("9.0.0.1");
      expect(await run(container, "dig", "+short", transport, "@127.0.0.11", RECORD.name)).to.equal("9.0.0.1");
    }
  }

  it("are dropped despite a root-only executable, a strict umask, and inherited groups and capabilities", async () => {
    const executable = `${directory}/dcos-net`;
    copyFileSync(EXECUTABLE, executable);
    chmodSync(executable, 0o700);
    const inherited = ["setpriv", "--groups=4,6", "--inh-caps=+net_admin", "--ambient-caps=+net_admin"];
    startBroker("sh", "-c", 'umask 077; exec "$@"', "sh", ...inherited, executable);
    expect(await serve()).to.deep.equal([]);
    await expectAnswers();
    const { pid } = findProcess();
    expectUnprivileged(pid);
    await expectHarmlessDescriptors(pid);
  });

  it("keep other users from signaling or inspecting the process, and from sharing its port", async () => {
    startBroker(EXECUTABLE);
    await serve();
    const { pid } = findProcess();
    const runAs = (id: number, ...command: string[]) =>
      run(host, "setpriv", `--reuid=${id}`, `--regid=${id}`, "--clear-groups", ...command);
    expect(await runAs(NOBODY, "sh", "-c", `kill -0 ${pid}`)).to.include("not permitted");
    for (const id of [NOBODY, expectUnprivileged(pid)]) {
      expect(await runAs(id, "cat", `/proc/${pid}/maps`)).to.include("Permission denied");
      for (const type of ["SOCK_STREAM", "SOCK_DGRAM"]) {
        const script = `socket(S, AF_INET, ${type}, 0); setsockopt(S, SOL_SOCKET, $_, 1) for SO_REUSEPORT, SO_REUSEADDR;
          bind(S, sockaddr_in(61053, INADDR_LOOPBACK)) or print $!`;
        expect(await runAs(id, "perl", "-MSocket", "-e", script), type).to.include("Address already in use");
      }
    }
  });

  it("are dropped again after a crash of the broker without an agent", async () => {
    const broker = startBroker(EXECUTABLE);
    await serve();
    await waitForSavedName(directory, "web");
    const first = findProcess();
    broker.kill("SIGKILL");
    await until(() => !isAlive(first), "the process has ended");
    startBroker(EXECUTABLE);
    await until(() => findProcess().pid !== first.pid, "the next process serves");
    await expectAnswers();
    expectUnprivileged(findProcess().pid);
  });

  it("are dropped again after each crash of the process, whose queries wait for the restart", async () => {
    const broker = startBroker(EXECUTABLE);
    await serve();
    await waitForSavedName(directory, "web");
    const listSockets = () => Promise.all([host, container].map((each) => run(each, "ss", "-Hlntu")));
    const sockets = await listSockets();
    for (let crash = 0; crash < 2; crash++) {
      const crashed = findProcess();
      // The stopped broker cannot restart the process before the queries have arrived.
      broker.kill("SIGSTOP");
      process.kill(crashed.pid, "SIGKILL");
      await until(() => !isAlive(crashed), "the process has ended");
      const dig = ["dig", "+short", "+tries=1", `+timeout=${Math.ceil(HANG_MS / 1000)}`, RECORD.name];
      const answers = ["+notcp", "+tcp"].flatMap((transport) => [
        run(host, ...dig, transport, "@127.0.0.1"),
        run(container, ...dig, transport, "@127.0.0.11"),
      ]);
      await retry(async () => {
        for (const listed of await listSockets()) expect(listed.match(/^\w+ +\w+ +[1-9]/gm)).to.have.length(2);
      });
      broker.kill("SIGCONT");
      expect(await Promise.all(answers)).to.deep.equal(Array(4).fill("9.0.0.1"));
      await until(() => findProcess().pid !== crashed.pid, "the next process is registered");
      expectUnprivileged(findProcess().pid);
      await expectHarmlessDescriptors(findProcess().pid);
    }
    expect(await listSockets()).to.deep.equal(sockets);
  });

  for (const option of ["--bounding-set=-setuid", "--securebits=+no_setuid_fixup"]) {
    it(`cannot be dropped with ${option}, which is reported while DNS keeps working`, async () => {
      startBroker("setpriv", option, EXECUTABLE);
      expect(String(await serve())).to.match(/switch to user \d+.*CAP_SETUID/s);
      await expectAnswers();
    });
  }

  it("do not include connections in root's name from a listener", async () => {
    const ip = parseIp("127.0.0.1");
    const listener = host.kernel.enter(() => openTcpListener(ip, 80));
    // The newest kernels refuse to connect a former listener at all, so the filter is tested on a new socket.
    const client = host.kernel.enter(() =>
      openSocket("test", AF_INET, SOCK.STREAM | SOCK.NONBLOCK, 0, (fd) => forbidConnecting("test", fd)),
    );
    try {
      expect(errnoName(trySetOption(listener, SOL_SOCKET, SO.DETACH_FILTER, 0))).to.equal("EPERM");
      tryConnect(client, ip, 80);
      await retry(async () =>
        expect(await run(host, "ss", "-Hnta"))
          .to.include("SYN-RECV")
          .and.include("SYN-SENT"),
      );
    } finally {
      for (const fd of [listener, client]) trySystemCall("close", fd);
    }
  });
});
