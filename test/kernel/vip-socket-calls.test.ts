import { createSocket, type Socket as Datagrams, type SocketType } from "node:dgram";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer, type Server, type Socket } from "node:net";
import { join } from "node:path";
import { expect } from "chai";
import * as fc from "fast-check";
import { CgroupLink } from "../../kernel/bpf/link.ts";
import { BpfMap } from "../../kernel/bpf/map.ts";
import { type CgroupHook, closeProgram, loadProgram } from "../../kernel/bpf/program.ts";
import type { Change, Dataplane } from "../../l4lb/dataplane.ts";
import { openSocketDataplane } from "../../l4lb/dataplanes/socket.ts";
import { readConnections } from "../../l4lb/dataplanes/socket-connections.ts";
import { MAPS, type MapName, PART, pairKey, slotKey } from "../../l4lb/dataplanes/socket-layout.ts";
import { assembleSocketProgram } from "../../l4lb/dataplanes/socket-program.ts";
import type { MapDescriptors } from "../../l4lb/dataplanes/socket-program-writer.ts";
import type { SocketMaps } from "../../l4lb/dataplanes/socket-resources.ts";
import { planServices } from "../../l4lb/plan.ts";
import type { Service } from "../../l4lb/service.ts";
import { parseIp } from "../../lib/address.ts";
import {
  type BpfSandbox,
  bpfSandboxUnavailable,
  openBpfSandbox,
  programsOf,
  testCgroups,
  withExclusiveProgram,
} from "../support/kernel/bpf-sandbox.ts";
import { service, sorted } from "../support/l4lb/vip-services.ts";
import { eventuallyEquals } from "../support/lab/lab.ts";
import { itAtFullLevel } from "../support/level.ts";
import { skipBecause } from "../support/needs-root.ts";
import { SEED } from "../support/seed.ts";
import { HANG_MS, REPLY_MS } from "../support/wait.ts";

/** Number of updates and minimum number of connections in the concurrency test. */
const ROUNDS = 30;

/** Moves this process into a cgroup. Only sockets created afterwards are affected. */
function enterCgroup(path: string): void {
  writeFileSync(join(path, "cgroup.procs"), String(process.pid));
}

function ownCgroup(): string {
  const [, path = "/"] = /^0::(.*)$/m.exec(readFileSync("/proc/self/cgroup", "utf8")) ?? [];
  return join(testCgroups(), path);
}

/** Starts a loopback server that sends its name to each client. */
async function startGreetingServer(
  name: string,
  host = "127.0.0.1",
): Promise<{ readonly port: number; readonly server: Server }> {
  const server = createServer((socket) => {
    socket.on("error", () => undefined);
    socket.write(name);
  });
  await new Promise<void>((resolve) => server.listen(0, host, resolve));
  const address = server.address();
  if (address === null || typeof address === "string") throw new Error("no port");
  return { port: address.port, server };
}

/** Resolves when the greeting arrives, or rejects with the error code. */
function dial(host: string, port = 80): Promise<{ readonly socket: Socket; readonly greeting: string }> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host, port });
    socket.once("data", (data) => resolve({ socket, greeting: data.toString() }));
    socket.once("error", (error: NodeJS.ErrnoException) => reject(new Error(error.code)));
  });
}

async function greetingOf(host: string, port = 80): Promise<string> {
  const { socket, greeting } = await dial(host, port);
  socket.destroy();
  return greeting;
}

/** Returns the connect error of a child process in the current cgroup. */
function refusalBy(protocol: "tcp" | "udp", host: string, port: number): string {
  const command = ["bash", "-c", `exec 3<> /dev/${protocol}/${host}/${port}`];
  return Bun.spawnSync(command, { env: { LC_ALL: "C", PATH: "/usr/bin:/bin" } }).stderr.toString();
}

/** Starts a loopback UDP server that replies with its name. */
async function answerer(name: string, type: SocketType = "udp4"): Promise<Datagrams> {
  const socket = createSocket(type);
  socket.on("message", (_, from) => socket.send(name, from.port, from.address));
  await new Promise<void>((resolve) => socket.bind(0, type === "udp4" ? "127.0.0.1" : "::1", resolve));
  return socket;
}

/** Waits for the next socket event and returns `text from address:port` or an error code. */
function next(socket: Datagrams): Promise<string> {
  return new Promise((resolve) => {
    const timer = setTimeout(() => resolve("timeout"), REPLY_MS);
    const finish = (what: string): void => {
      clearTimeout(timer);
      socket.removeAllListeners("message").removeAllListeners("error");
      socket.on("error", () => undefined);
      resolve(what);
    };
    socket.once("message", (text, from) => finish(`${text} from ${from.address}:${from.port}`));
    socket.once("error", (error: NodeJS.ErrnoException) => finish(error.code ?? error.message));
  });
}

function sendTo(socket: Datagrams, host: string, port: number): Promise<string> {
  const answer = next(socket);
  socket.send("hello", port, host);
  return answer;
}

function ended(socket: Socket): Promise<string> {
  return new Promise((resolve) => {
    const timer = setTimeout(() => resolve("open"), REPLY_MS);
    const finish = (how: string): void => {
      clearTimeout(timer);
      resolve(how);
    };
    socket.once("error", (error: NodeJS.ErrnoException) => finish(error.code ?? "error"));
    socket.once("close", () => finish("closed"));
  });
}

/** Builds a service with loopback backends. */
function onLoopback(name: string, ports: readonly (number | readonly [port: number, weight: number])[]): Service {
  const { ip, ...rest } = service(name, []);
  const backends = ports
    .map((each) => (typeof each === "number" ? ([each, 1] as const) : each))
    .map(([port, weight]) => ({ ip: parseIp(ip.family === 4 ? "127.0.0.1" : "::1"), port, weight }))
    .sort((a, b) => a.port - b.port);
  return { ...rest, ip, backends };
}

describe("socket-level load balancing", () => {
  const undo: (() => void)[] = [];
  let sandbox: BpfSandbox;
  let plane: Dataplane;

  const want = (...services: readonly Service[]): void => {
    const changes = planServices(plane.read(), services);
    expect(plane.apply(changes)).to.deep.equal(changes.map(() => undefined));
  };
  const openSandbox = (): { readonly sandbox: BpfSandbox; readonly plane: Dataplane } => {
    const newSandbox = openBpfSandbox();
    undo.push(() => newSandbox.close());
    const opened = openSocketDataplane(newSandbox);
    undo.push(() => {
      opened.remove();
      opened.close();
    });
    opened.prepare();
    return { sandbox: newSandbox, plane: opened };
  };
  const serveGreeting = async (name: string, host?: string): Promise<number> => {
    const { port, server } = await startGreetingServer(name, host);
    undo.push(() => server.close());
    return port;
  };
  const answer = async (name: string, type?: SocketType): Promise<number> => {
    const socket = await answerer(name, type);
    undo.push(() => socket.close());
    return socket.address().port;
  };
  const client = (type: SocketType): Datagrams => {
    const socket = createSocket(type);
    undo.push(() => socket.close());
    return socket;
  };
  const connected = async (type: SocketType, host: string, port: number): Promise<Datagrams> => {
    const socket = client(type);
    await new Promise<void>((resolve) => socket.connect(port, host, resolve));
    return socket;
  };
  const map = (name: MapName): BpfMap => {
    const found = BpfMap.pinned(`${sandbox.pins}/maps/${name}`, MAPS[name]);
    if (found === undefined) throw new Error(`no map ${name}`);
    undo.push(() => found.close());
    return found;
  };
  const maps = (): SocketMaps =>
    Object.fromEntries((Object.keys(MAPS) as MapName[]).map((name) => [name, map(name)])) as SocketMaps;
  /** Lists the service and backend pair of each tracked connection. */
  const noted = (): string[] => [...readConnections(maps())].map(({ pair }) => pair);
  const held = (): string[] => {
    const { values, count } = map("connections").dump();
    return Array.from({ length: count }, (_, part) =>
      values.subarray(part * PART.bytes + PART.held, part * PART.bytes + PART.cells).toHex(),
    );
  };
  /** Marks every slot in the connections map as occupied. */
  const occupySlots = (): void => {
    const { keys, values, count } = map("connections").dump();
    const view = new DataView(values.buffer, values.byteOffset);
    for (let part = 0; part < count; part++) {
      for (let at = PART.held; at < PART.cells; at += 8) view.setBigUint64(part * PART.bytes + at, 1n, true);
    }
    map("connections").setMany({ keys, values, count }, (_, error) => {
      throw error;
    });
  };
  /** Reloads a hook's program and replaces the attached one. */
  const replaceProgram = (hook: CgroupHook, isRecent: boolean): void => {
    const descriptors = Object.fromEntries(
      Object.entries(maps()).map(([name, { descriptor }]) => [name, descriptor]),
    ) as MapDescriptors;
    const instructions = assembleSocketProgram(hook, { maps: descriptors, isRecent });
    const program = loadProgram({ name: "next_version", hook, instructions });
    const link = CgroupLink.pinned(`${sandbox.pins}/links/${hook}`);
    link?.update(program);
    link?.close();
    closeProgram(program);
  };

  before(function () {
    const reason = bpfSandboxUnavailable();
    if (reason === undefined) return;
    skipBecause(this, reason);
  });
  beforeEach(() => {
    const home = ownCgroup();
    ({ sandbox, plane } = openSandbox());
    undo.push(() => enterCgroup(home));
    enterCgroup(sandbox.cgroup);
  });
  afterEach(() => {
    for (const step of undo.splice(0).reverse()) step();
  });

  it("reports the virtual IP as the peer address", async () => {
    want(
      onLoopback("tcp 11.0.0.1:80", [await serveGreeting("four")]),
      onLoopback("tcp [fd11::1]:80", [await serveGreeting("six", "::1")]),
    );
    for (const [host, name, family] of [
      ["11.0.0.1", "four", "IPv4"],
      ["fd11::1", "six", "IPv6"],
      ["::ffff:11.0.0.1", "four", "IPv6"],
    ] as const) {
      const { socket, greeting } = await dial(host);
      expect(greeting, host).to.equal(name);
      expect(parseIp(socket.remoteAddress ?? "").value & 0xffffffffn).to.equal(parseIp(host).value & 0xffffffffn);
      expect(socket.remotePort).to.equal(80);
      expect(socket.remoteFamily).to.equal(family);
      socket.destroy();
    }
  });

  it("reports the backend as the peer of a direct connection", async () => {
    const port = await serveGreeting("direct");
    want(onLoopback("tcp 11.0.0.1:80", [port]));
    const { socket } = await dial("127.0.0.1", port);
    expect(socket.remotePort).to.equal(port);
    socket.destroy();
  });

  it("fails a rejected connection with ECONNREFUSED", () => {
    want(onLoopback("tcp 11.0.0.1:80", []), onLoopback("udp 11.0.0.1:53", []));
    expect(refusalBy("tcp", "11.0.0.1", 80)).to.include("Connection refused");
    expect(refusalBy("tcp", "11.0.0.1", 81)).to.include("Connection refused");
    expect(refusalBy("udp", "11.0.0.1", 53)).to.include("Connection refused");
  });

  it("also rejects connections on kernels where programs cannot set errno", () => {
    want(onLoopback("tcp 11.0.0.1:80", []));
    replaceProgram("connect4", false);
    expect(refusalBy("tcp", "11.0.0.1", 80)).to.include("Operation not permitted");
  });

  for (const [type, host, shown] of [
    ["udp4", "11.0.0.1", "11.0.0.1"],
    ["udp6", "fd11::1", "fd11::1"],
  ] as const) {
    it(`reports the virtual IP as the reply source on connected and unconnected UDP sockets (${type})`, async () => {
      const name = `udp ${host.includes(":") ? `[${host}]` : host}:53`;
      want(onLoopback(name, [await answer("served", type)]));
      expect(await sendTo(client(type), host, 53)).to.equal(`served from ${shown}:53`);
      const socket = await connected(type, host, 53);
      expect(socket.remoteAddress().address).to.equal(shown);
      expect(socket.remoteAddress().port).to.equal(53);
      const received = next(socket);
      socket.send("hello");
      expect(await received).to.equal(`served from ${shown}:53`);
    });
  }

  it("reaches an IPv4 service through an IPv4-mapped address, including over UDP", async () => {
    want(onLoopback("udp 11.0.0.1:53", [await answer("mapped")]));
    const socket = client("udp6");
    expect(await sendTo(socket, "::ffff:11.0.0.1", 53)).to.match(/^mapped from ::ffff:(?:11\.0\.0\.1|b00:1):53$/);
  });

  it("terminates only the connected UDP sockets of a removed backend", async () => {
    const [first, second] = [await answer("first"), await answer("second")];
    want(onLoopback("udp 11.0.0.1:53", [first]));
    const affected = await connected("udp4", "11.0.0.1", 53);
    want(onLoopback("udp 11.0.0.1:53", [[first, 0], second]));
    const kept = await connected("udp4", "11.0.0.1", 53);
    const end = next(affected);
    want(onLoopback("udp 11.0.0.1:53", [second]));
    affected.send("hello", () => undefined);
    expect(await end).to.be.oneOf(["ECONNABORTED", "EDESTADDRREQ"]);
    const received = next(kept);
    kept.send("hello");
    expect(await received).to.equal("second from 11.0.0.1:53");
  });

  it("keeps an unconnected UDP socket on a zero-weight backend and sends new sockets elsewhere", async () => {
    const [first, second] = [await answer("first"), await answer("second")];
    want(onLoopback("udp 11.0.0.1:53", [first]));
    const old = client("udp4");
    expect(await sendTo(old, "11.0.0.1", 53)).to.match(/^first/);
    want(onLoopback("udp 11.0.0.1:53", [[first, 0], second]));
    expect(await sendTo(old, "11.0.0.1", 53)).to.match(/^first/);
    expect(await sendTo(client("udp4"), "11.0.0.1", 53)).to.match(/^second/);
  });

  it("lets one UDP socket use several services concurrently", async () => {
    want(onLoopback("udp 11.0.0.1:53", [await answer("one")]), onLoopback("udp 11.0.0.2:53", [await answer("two")]));
    const socket = client("udp4");
    for (let times = 0; times < 3; times++) {
      expect(await sendTo(socket, "11.0.0.1", 53)).to.equal("one from 11.0.0.1:53");
      expect(await sendTo(socket, "11.0.0.2", 53)).to.equal("two from 11.0.0.2:53");
    }
  });

  const cases: readonly [where: string, prepare: () => void][] = [
    ["with free slots", () => undefined],
    ["with all slots occupied", occupySlots],
    ["with programs for older kernels", () => replaceProgram("connect4", false)],
  ];
  for (const [where, prepare] of cases) {
    it(`counts connections, reports the virtual IP as their peer and terminates them with their backend (${where})`, async () => {
      const port = await serveGreeting("counted");
      want(onLoopback("tcp 11.0.0.1:80", [port]));
      prepare();
      const before = held();
      const counted = async () => (await plane.counters())[0]?.backends.map(({ active, total }) => ({ active, total }));
      expect(await counted()).to.deep.equal([{ active: 0, total: 0 }]);
      const first = await dial("11.0.0.1");
      const second = await dial("11.0.0.1");
      expect(first.socket.remoteAddress).to.equal("11.0.0.1");
      expect(await counted()).to.deep.equal([{ active: 2, total: 2 }]);
      first.socket.destroy();
      await ended(first.socket);
      expect(await counted()).to.deep.equal([{ active: 1, total: 2 }]);
      want(...plane.read().map((each) => ({ ...each, affinity: 5 })));
      expect(await counted(), "after another change").to.deep.equal([{ active: 1, total: 2 }]);
      const end = ended(second.socket);
      want(onLoopback("tcp 11.0.0.1:80", []));
      expect(await end).to.equal("ECONNABORTED");
      await eventuallyEquals(HANG_MS, async () => noted().join(), "");
      expect(held()).to.deep.equal(before);
    });
  }

  for (const [where, prepare] of cases) {
    it(`tracks only the latest connection of a reconnected UDP socket (${where})`, async () => {
      const [first, second] = [await answer("first"), await answer("second")];
      want(onLoopback("udp 11.0.0.1:53", [first]), onLoopback("udp 11.0.0.2:53", [second]));
      prepare();
      const socket = client("udp4");
      for (const address of ["11.0.0.1", "11.0.0.2", "11.0.0.1"]) {
        await new Promise<void>((resolve) => socket.connect(53, address, resolve));
        expect(noted()).to.have.length(1);
        expect(socket.remoteAddress().address).to.equal(address);
        socket.disconnect();
      }
    });
  }

  it("does not affect processes outside the cgroup", async () => {
    const port = await serveGreeting("inside");
    want(onLoopback("tcp 127.0.0.1:81", [port]));
    expect(await greetingOf("127.0.0.1", 81)).to.equal("inside");
    enterCgroup(testCgroups());
    expect(await dial("127.0.0.1", 81).catch((error: Error) => error.message)).to.equal("ECONNREFUSED");
    enterCgroup(sandbox.cgroup);
  });

  it("isolates data planes in separate cgroups", async () => {
    const other = openSandbox();
    want(onLoopback("tcp 11.0.0.1:80", [await serveGreeting("mine")]));
    expect(other.plane.read()).to.deep.equal([]);
    const changes = planServices([], [onLoopback("tcp 11.0.0.1:80", [await serveGreeting("theirs")])]);
    expect(other.plane.apply(changes)).to.deep.equal([undefined]);
    expect(await greetingOf("11.0.0.1")).to.equal("mine");
    enterCgroup(other.sandbox.cgroup);
    expect(await greetingOf("11.0.0.1")).to.equal("theirs");
    enterCgroup(sandbox.cgroup);
  });

  it("keeps accepting connections while services and programs are replaced", async () => {
    const ports = [await serveGreeting("a"), await serveGreeting("b"), await serveGreeting("c")];
    const variants = ports.map((gone) =>
      onLoopback(
        "tcp 11.0.0.1:80",
        ports.filter((port) => port !== gone),
      ),
    );
    want(onLoopback("tcp 11.0.0.1:80", ports));
    let dialled = 0;
    let stop = false;
    const connectRepeatedly = async (): Promise<void> => {
      for (; !stop; dialled++) {
        const { socket } = await dial("11.0.0.1");
        socket.destroy();
      }
    };
    const hammers = Promise.all([connectRepeatedly(), connectRepeatedly(), connectRepeatedly()]);
    for (let round = 0; round < ROUNDS || dialled < ROUNDS; round++) {
      // Change only weights, because removing a backend would terminate its connections.
      const present = variants[round % 3];
      const all = ports.map((port) => [port, present?.backends.some((each) => each.port === port) ? 1 : 0] as const);
      want(onLoopback("tcp 11.0.0.1:80", all));
      if (round % 3 === 0) replaceProgram("connect4", true);
      if (round % 3 === 1) expect(plane.prepare().created).to.deep.equal(["BPF program connect4"]);
      await Bun.sleep(2);
    }
    stop = true;
    await hammers;
  });

  it("preserves and adopts the state of a killed process", async () => {
    const port = await serveGreeting("survivor");
    plane.remove();
    const program = `
      import { openSocketDataplane } from "${join(import.meta.dir, "../../l4lb/dataplanes/socket.ts")}";
      const plane = openSocketDataplane(${JSON.stringify(sandbox)});
      plane.prepare();
      const loopback = { ip: { family: 4, value: 0x7f000001n }, port: ${port}, weight: 1 };
      const ip = { family: 4, value: 0x0b000001n };
      const service = { protocol: "tcp", ip, port: 80, scheduler: "wlc", affinity: 0, backends: [loopback] };
      if (plane.apply([{ do: "put", service, before: undefined }])[0] === undefined) process.kill(process.pid, 9);`;
    const child = Bun.spawn([process.execPath, "-e", program], { stdout: "inherit", stderr: "inherit" });
    await child.exited;
    expect(child.signalCode).to.equal("SIGKILL");
    const { socket, greeting } = await dial("11.0.0.1");
    expect(greeting).to.equal("survivor");
    expect(plane.prepare().created).to.deep.equal([]);
    expect(plane.read()).to.deep.equal([onLoopback("tcp 11.0.0.1:80", [port])]);
    const end = ended(socket);
    want();
    expect(await end).to.equal("ECONNABORTED");
  });

  it("reports an exclusively attached hook and leaves no partial state", async () => {
    plane.remove();
    withExclusiveProgram(sandbox.cgroup, "connect6", () => {
      expect(() => plane.prepare()).to.throw(/cgroup hook connect6: EPERM .*is attached exclusively/);
    });
    expect(existsSync(sandbox.pins)).to.equal(false);
    expect(programsOf(sandbox.cgroup, "connect4")).to.deep.equal([]);
    expect(plane.prepare().created).to.include("BPF link connect6");
    want(onLoopback("tcp 11.0.0.1:80", [await serveGreeting("later")]));
    expect(await greetingOf("11.0.0.1")).to.equal("later");
  });

  it("recreates objects that were deleted between runs", async () => {
    const services = [
      onLoopback("tcp 11.0.0.1:80", [await serveGreeting("again")]),
      onLoopback("tcp 11.0.0.1:81", [await serveGreeting("other")]),
    ];
    const pins = ["state", "slots", "services", "members"].map((name) => `maps/${name}`);
    for (const pin of [...pins, "links/connect4", "links/release"]) {
      want(...services);
      plane.close();
      rmSync(join(sandbox.pins, pin));
      expect(plane.prepare().created, pin).to.not.deep.equal([]);
      want(...services.map((each) => ({ ...each, affinity: 1 })));
      want(...services);
      expect(sorted(plane.read()), pin).to.deep.equal(services);
      expect(await greetingOf("11.0.0.1"), pin).to.equal("again");
      expect(await greetingOf("11.0.0.1", 81), pin).to.equal("other");
      expect(plane.prepare().created, pin).to.deep.equal([]);
    }
  });

  it("cleans up an interrupted update only after the plan has had a chance to complete it", async () => {
    const port = await serveGreeting("half");
    want(onLoopback("tcp 11.0.0.1:80", [port]));
    const { socket } = await dial("11.0.0.1");
    const end = ended(socket);
    const kept = onLoopback("tcp 11.0.0.1:80", [port]);
    const { keys, count } = map("services").dump();
    map("services").deleteMany(keys, count);
    map("slots").set(slotKey(1_000_000n, 0), map("slots").dump().values);
    plane.prepare();
    expect(map("slots").dump().count, "nobody's").to.equal(0);
    expect(map("members").get(pairKey(kept, kept.backends[0] ?? { ip: kept.ip, port })), "may be wanted").to.not.equal(
      undefined,
    );
    expect(plane.prepare().created).to.deep.equal(["leftovers in BPF maps"]);
    expect(await end).to.equal("ECONNABORTED");
    for (const name of ["members", "slots", "addresses"] as const) {
      expect(map(name).dump().count, name).to.equal(0);
    }
    await eventuallyEquals(HANG_MS, async () => noted().join(), "");
    expect(plane.prepare().created).to.deep.equal([]);
  });

  it("rejects an IPv4-mapped address, which the programs cannot distinguish from IPv4", () => {
    const outcome = plane.apply([
      { do: "put", service: onLoopback("tcp [::ffff:11.0.0.1]:80", []), before: undefined },
      { do: "put", service: service("tcp [fd11::1]:80", ["::ffff:10.0.0.1"]), before: undefined },
    ]);
    expect(outcome.map((error) => error?.message.includes("IPv4 address in IPv6 form"))).to.deep.equal([true, true]);
    expect(plane.read()).to.deep.equal([]);
  });

  it("rejects only the service that exceeds capacity, and leaks nothing", async () => {
    const { keyBytes, valueBytes, capacity } = MAPS.slots;
    const count = capacity - 5;
    const keys = new Uint8Array(count * keyBytes);
    const view = new DataView(keys.buffer);
    for (let index = 0; index < count; index++) view.setBigUint64(index * keyBytes, BigInt(index + 1_000_000), true);
    map("slots").setMany({ keys, values: new Uint8Array(count * valueBytes), count }, (_, error) => {
      throw error;
    });
    const small = onLoopback("tcp 11.0.0.1:80", [await serveGreeting("small")]);
    const large = onLoopback("tcp 11.0.0.2:80", [1, 2, 3, 4, 5, 6]);
    const outcome = plane.apply(
      [small, large].map((each): Change => ({ do: "put", service: each, before: undefined })),
    );
    expect(outcome[0]).to.equal(undefined);
    expect(outcome[1]?.message).to.include("full");
    expect(plane.read()).to.deep.equal([small]);
    expect(await greetingOf("11.0.0.1")).to.equal("small");
    expect(map("slots").dump().count).to.equal(count + 1);
    for (const name of ["members", "services", "addresses"] as const) {
      expect(map(name).dump().count, name).to.equal(1);
    }
  });

  itAtFullLevel("updates a large service in place and preserves backend counters", async () => {
    const port = await serveGreeting("any", "0.0.0.0");
    const weights = new Map(Array.from({ length: 260 }, (_, index) => [index, 1]));
    const large = (): Service => {
      const backends = [...weights]
        .sort(([a], [b]) => a - b)
        .map(([index, weight]) => ({ ip: parseIp(`127.1.${index >> 8}.${index & 255}`), port, weight }));
      return { ...service("tcp 11.0.0.1:80", []), backends };
    };
    const version = () => map("services").dump().values.subarray(0, 8).toHex();
    const totals = async () => new Map((await plane.counters())[0]?.backends.map(({ ip, total }) => [ip.value, total]));
    want(large());
    const first = version();
    // Only the last slots move.
    const change = fc.tuple(fc.integer({ min: 240, max: 270 }), fc.constantFrom(0, 1, undefined));
    for (const changes of await fc.sample(fc.array(change, { maxLength: 6 }), { numRuns: 100, seed: SEED })) {
      for (let call = 0; call < 5; call++) expect(await greetingOf("11.0.0.1")).to.equal("any");
      const before = await totals();
      for (const [index, weight] of changes) {
        if (weight === undefined) weights.delete(index);
        else weights.set(index, weight);
      }
      want(large());
      expect([plane.read(), plane.prepare().created, version()]).to.deep.equal([[large()], [], first]);
      for (const [ip, total] of await totals()) expect(total).to.equal(before.get(ip) ?? 0);
    }
    weights.set(0, 2);
    want(large());
    expect(plane.read()).to.deep.equal([large()]);
    expect(version(), "with unequal weights").not.to.equal(first);
  });
});
