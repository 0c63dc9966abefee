import { existsSync, mkdirSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import type { ClusterLab } from "../lab/cluster.ts";
import { retry } from "../wait.ts";
import type { Fault } from "./faults.ts";

/** A DNS server that returns one response code for every query. */
const RESOLVER = `
import socket, sys
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind(("0.0.0.0", 53))
while True:
  query, client = server.recvfrom(512)
  head = query[:2] + bytes([0x81, 0x80 | int(sys.argv[1]), 0, 1, 0, 0, 0, 0, 0, 0])
  server.sendto(head + query[12:query.index(0, 12) + 5], client)
`;
const RCODE = { servfail: "2", nxdomain: "3" } as const;

/** Fills its own accept queue and never accepts. */
const STUCK_SERVER = `
import socket, time
server = socket.create_server(("", 80), backlog=1)
clients = [socket.create_connection(("127.0.0.1", 80)) for _ in range(2)]
time.sleep(1e6)
`;

const run = (lab: ClusterLab, name: string, ...rest: string[]) =>
  lab.labs.ok("lab", "run", "--node", "2", "--name", name, ...rest);
const stop = (lab: ClusterLab, name: string) => lab.labs.ok("lab", "stop", "--name", name);

async function startResolver(lab: ClusterLab, name: keyof typeof RCODE): Promise<string> {
  await run(lab, name, "--", "python3", "-c", RESOLVER, RCODE[name]);
  await retry(async () => expect(await lab.inContainer(name, "ss", "-uln")).to.include(":53 "));
  return await lab.addressOf(name);
}

const claim = (lab: ClusterLab, framework: string) => {
  const task = {
    id: framework,
    name: "shop",
    addresses: ["10.77.0.1"],
    ports: [{ container: 80, vips: ["1.2.3.4:80"] }],
  };
  writeFileSync(lab.path(2, `tasks/${framework}.json`), JSON.stringify({ framework, tasks: [task] }));
};

/** Faults that show as error rates or exhausted capacity, and faults that a cluster command repairs. */
export const SERVICE_FAULTS: readonly Fault[] = [
  {
    name: "leaked leases fill the CNI addresses",
    kind: "addresses-exhausted",
    on: 2,
    breaks: async (lab) => {
      await run(lab, "alive", "--", "sleep", "1d");
      const network = (await lab.addressOf("alive")).replace(/\d+$/, "");
      mkdirSync(lab.path(2, "leases/dcos"), { recursive: true });
      for (let host = 2; host < 127; host++) {
        const path = lab.path(2, `leases/dcos/${network}${host}`);
        if (!existsSync(path)) writeFileSync(path, `gone-${host}\r\neth0`);
        utimesSync(path, new Date(), new Date(Date.now() - 120_000));
      }
    },
    cause: /^CNI addresses of network dcos: all 125 addresses .* are leased, \d+ of them to containers that no longer/,
    fix: async (lab, _remedy, runPrinted) => {
      await runPrinted("dcos-net ipam gc");
      expect(existsSync(lab.path(2, `leases/dcos/${await lab.addressOf("alive")}`))).to.equal(true);
      await run(lab, "next", "--", "sleep", "1d");
    },
  },
  {
    name: "containers keep asking for a host port that is in use",
    kind: "cni-add-failing",
    on: 2,
    breaks: async (lab) => {
      await run(lab, "first", "--publish", "8088:80", "--", "sleep", "1d");
      for (const name of ["a", "b", "c"])
        await lab.labs.run("lab", "run", "--node", "2", "--name", name, "--publish", "8088:80", "--", "sleep", "1d");
    },
    cause: /^CNI plugin .* on network dcos: the most recent ADD calls failed: .*8088/,
    fix: async (lab) => {
      await stop(lab, "first");
      await run(lab, "second", "--publish", "8088:80", "--", "sleep", "1d");
    },
  },
  {
    name: "a task's accept queue is full",
    kind: "elsewhere",
    on: 2,
    breaks: (lab) => run(lab, "stuck", "--vip", "/stuck:80", "--", "python3", "-c", STUCK_SERVER),
    seenOn: 1,
    cause: /^n2: task stuck .*: the accept queue of port 80 overflows: .* backlog of 1$/,
    fix: (lab) => stop(lab, "stuck"),
  },
  {
    name: "a local task is hung and its accept queue is full",
    kind: "accept-queue-full",
    on: 2,
    breaks: (lab) => run(lab, "hung", "--vip", "/hung:80", "--", "python3", "-c", STUCK_SERVER),
    cause: /^task hung .*: the accept queue of port 80 overflows/,
    fix: async (lab) => {
      await stop(lab, "hung");
      await run(lab, "hung", "--vip", "/hung:80", "--", "dcos-net", "lab", "serve");
    },
  },
  {
    name: "the only upstream answers SERVFAIL to every query",
    kind: "upstreams-dead",
    on: 2,
    breaks: async (lab) => {
      await lab.command(2, "config", "set", "dns_upstreams", await startResolver(lab, "servfail"));
      const query = "dig +tries=1 @198.51.100.1 $RANDOM.example.org | grep -q SERVFAIL";
      await lab.onHost(
        2,
        "bash",
        "-c",
        `until ${query} && ${query} && dcos-net status --verbose | grep -q SERVFAIL; do sleep 1; done`,
      );
    },
    cause: /^DNS upstreams: all resolvers .* \(answers SERVFAIL to every query\)/,
    isFailing: true,
    fix: async (lab, _remedy, runPrinted) =>
      runPrinted("dcos-net config set", { ADDRESS: await startResolver(lab, "nxdomain") }),
    after: "dcos-net config unset dns_upstreams",
  },
  {
    name: "one of two upstreams is down",
    kind: "upstream",
    on: 2,
    breaks: async (lab) => {
      await run(lab, "working", "--", "python3", "-c", RESOLVER, RCODE.nxdomain);
      const upstreams = `${await lab.addressOf("working")},10.77.0.3:5398`;
      // The command rejects an upstream that does not respond.
      await lab.command(2, "config", "set", "dns_upstreams", upstreams, "--force");
    },
    cause: /^upstream 10\.77\.0\.3:5398: the resolver is down/,
    fix: async (lab, _remedy, runPrinted) =>
      runPrinted("dcos-net config set", { ADDRESS: await lab.addressOf("working") }),
    after: "dcos-net config unset dns_upstreams",
  },
  {
    name: "two frameworks claim one virtual IP",
    kind: "claim-refused",
    on: 2,
    breaks: async (lab) => {
      for (const framework of ["blue", "red"]) claim(lab, framework);
    },
    cause: /virtual IP 1\.2\.3\.4.* belongs to \S+\.(?:blue|red)/,
    fix: (_lab, _remedy, runPrinted) => runPrinted("dcos-net binding set"),
    cleanUp: async (lab) => {
      for (const framework of ["blue", "red"]) rmSync(lab.path(2, `tasks/${framework}.json`));
    },
  },
  {
    name: "a host was decommissioned",
    kind: "node-missing",
    on: 3,
    breaks: async (lab) => {
      await lab.signal(3, "SIGKILL");
      await lab.plug(3, false);
    },
    seenOn: 1,
    cause: /^node n3: the host does not respond/,
    fix: async (lab, _remedy, runPrinted) => {
      await runPrinted("dcos-net node forget");
      await lab.onHost(1, "sh", "-c", "while dcos-net status | grep -q 'node n3'; do sleep 0.5; done");
      await lab.plug(3, true);
      await lab.start(3);
    },
  },
  {
    name: "the only master is lost",
    kind: "no-master",
    on: 1,
    breaks: (lab) => lab.signal(1, "SIGKILL"),
    seenOn: 2,
    cause: /^overlay leadership: no master is reachable/,
    fix: async (lab, _remedy, runPrinted) => {
      await runPrinted("dcos-net node promote");
      await lab.onHost(2, "sh", "-c", "while dcos-net status | grep -q 'no master'; do sleep 0.5; done");
      await lab.start(1);
    },
  },
];
