import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import { linuxFiles } from "../../../kernel/system/file.ts";
import { Balancer } from "../../../l7lb/balancer.ts";
import { readConfig } from "../../../l7lb/config.ts";
import { Control } from "../../../l7lb/control.ts";
import { watchSocket } from "../../../l7lb/control-socket.ts";
import { PortClaims } from "../../../l7lb/listeners.ts";
import { fakeClock } from "../../support/fake-clock.ts";
import { buildPool } from "../../support/l7lb/l7-reconciler.ts";
import { silentLog } from "../cluster/allocation/fixture.ts";

describe("the watch on HAProxy's master", () => {
  let directory = "";
  beforeEach(() => {
    directory = mkdtempSync(`${tmpdir()}/balancer-`);
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  /** Starts a reconciler whose HAProxy is simulated. */
  async function startBalancer() {
    const clock = fakeClock();
    /** A pass has more asynchronous steps than the clock runs after a timer. */
    const advance = async (ms: number): Promise<void> => {
      for (let passed = 0; passed < ms; passed += 10) {
        await clock.advance(10);
        await new Promise(setImmediate);
      }
    };
    const haproxy = { pid: 0, starts: 0, isRestarting: false, onEnd: (_wasRunning: boolean) => {} };
    const failures = new Set<string | undefined>();
    const pool = buildPool([], []);
    const paths = { config: `${directory}/haproxy.cfg`, maps: directory, runtimeSocket: "", masterSocket: "" };
    const environment = { ...paths, user: undefined, ipv6: false };
    const respond = async (_socket: string, command: string): Promise<string> => {
      if (haproxy.pid === 0) throw new Error("connection refused");
      const structure = readConfig(readFileSync(paths.config, "utf8"))?.structure;
      if (command.startsWith("show info")) return `Pid: ${haproxy.pid}\nvalue=<${structure}>`;
      if (command === "show proc") return `${haproxy.pid} worker 0`;
      return command.includes(" map ") ? "Unknown map" : "1\n# be_id\n";
    };
    const balancer: Balancer = new Balancer({
      name: "test",
      environment,
      control: new Control(environment, respond),
      claims: new PortClaims(),
      host: {
        check: async () => undefined,
        async start() {
          haproxy.pid = ++haproxy.starts;
        },
        stop: async () => {},
        isRunning: async () => haproxy.pid !== 0,
        isRestarting: async () => haproxy.isRestarting,
        watch(onEnd) {
          haproxy.onEnd = onEnd;
          return () => {};
        },
        runsOtherProgram: () => false,
        probe: () => undefined,
      },
      source: { pool: () => pool, backend: () => undefined },
      files: linuxFiles,
      clock,
      random: () => 0.5,
      log: silentLog,
      onChange: () => void failures.add(balancer.failure),
    });
    await advance(100);
    expect([haproxy.starts, ...failures]).to.deep.equal([1, undefined]);
    return { advance, haproxy, failures, balancer };
  }

  it("reports an exit and restarts HAProxy at once, every time", async () => {
    const { advance, haproxy, failures, balancer } = await startBalancer();
    for (const starts of [2, 3]) {
      haproxy.pid = 0;
      haproxy.onEnd(true);
      await advance(100);
      expect([haproxy.starts, balancer.failure]).to.deep.equal([starts, undefined]);
    }
    expect([...failures]).to.include("HAProxy has exited or does not respond");
  });

  it("notices a worker that exits shortly after its master", async () => {
    const { advance, haproxy } = await startBalancer();
    haproxy.onEnd(true);
    await advance(50);
    haproxy.pid = 0;
    await advance(300);
    expect(haproxy.starts).to.equal(2);
  });

  it("reports a failure while systemd restarts HAProxy, and adopts the new process", async () => {
    const { advance, haproxy, balancer } = await startBalancer();
    Object.assign(haproxy, { pid: 0, isRestarting: true });
    haproxy.onEnd(true);
    await advance(500);
    expect(balancer.failure).to.be.a("string");
    Object.assign(haproxy, { pid: 77, isRestarting: false });
    await advance(1500);
    expect([haproxy.starts, balancer.failure]).to.deep.equal([1, undefined]);
  });

  it("tells a closed connection from a missing socket", async () => {
    const unix = `${directory}/master.sock`;
    const watch = () => new Promise<boolean>((resolve) => watchSocket(unix, resolve));
    expect(await watch()).to.equal(false);
    using _server = Bun.listen({ unix, socket: { open: (socket) => void socket.end(), data() {} } });
    expect(await watch()).to.equal(true);
  });
});
