import { expect } from "chai";
import { restAtFullLevel } from "../support/level.ts";
import {
  ask,
  ComposeHost,
  describeComposePrograms,
  HOST,
  outputOf,
  VISITOR,
  whoServer,
  whoService,
} from "../support/machine/compose-host.ts";
import { buildLookupPrograms, LOOKUP_VOLUME, readSelfView, type SelfView } from "../support/machine/self-view.ts";
import { startDocker } from "../support/manual/hosts.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import { PROBE_SECONDS, REPLY_SECONDS, retry } from "../support/wait.ts";

// Runs one project on plain Docker and then prepared, and compares everything that its users can observe.

restAtFullLevel();

interface Service {
  readonly networks: readonly string[];
  readonly ports?: readonly string[];
  readonly expose?: readonly string[];
}
type Services = Readonly<Record<string, Service>>;
type Step = readonly [services: Services, command: string];

const NETWORKS = { front: {}, back: { internal: true } };
const SERVICES: Services = {
  web: { networks: ["front", "back"], ports: ["8080:80", "127.0.0.1:8081:80"] },
  api: { networks: ["front"], expose: ["80", "53/udp"] },
  db: { networks: ["back"] },
};
/** The settings of a network that another driver provides, beside `front`. Docker orders networks by name. */
const OUTSIDE_NETWORKS = {
  "a bridge that precedes it": ["a_outside", ""],
  "a bridge that follows it": ["z_outside", ""],
  "a dual-stack bridge": ["z_outside", "--ipv6 --subnet fd00:45::/64"],
} as const;
const OWN_ADDRESS = /(src|inet6|default via) ([\d.]+\.\d+|fd[\da-f:]+)/g;
const STEPS = 6;
const COMMANDS = ["up --detach --force-recreate", "restart --timeout 0", "stop", "start", "down"];
const UP = "up --detach --remove-orphans";

/** `web` and `db` have a gateway link, and `job` has only an internal network. */
const OBSERVERS = {
  web: { networks: ["front"], ports: ["8080:80"], hostname: "www", domainname: "shop.test" },
  api: { networks: ["front"], extra_hosts: ["printer:192.0.2.9"], dns_search: ["shop.test"] },
  db: { networks: ["front", "side"], expose: ["80"] },
  job: { networks: ["back"] },
};

interface Difference {
  readonly reason: string;
  /** Matches `SERVICE SOURCE`. */
  readonly source: RegExp;
  readonly pattern: RegExp;
  readonly replacement?: string;
}

/** The intended differences in a process's view. Each applies to both sides, and empty lines are dropped. */
const DIFFERENCES: readonly Difference[] = [
  { reason: "the tunnel's headers need room", source: /links/, pattern: /mtu 1450/, replacement: "mtu 1500" },
  {
    reason: "Docker reports ports only through its gateway link, which is down and has no routes",
    source: /^(web|db) (interfaces|links|addresses)/,
    pattern: /^gw0($|: <BROADCAST,MULTICAST,M-DOWN> .*| inet 169\.254\..*)/,
  },
  {
    reason: "Docker fails to add its own default route if one with the same metric exists",
    source: /^(web|db) routes/,
    pattern: /(?<=^default .*) metric (100|1100|1024)$/,
  },
  {
    reason: "the bridge cannot answer neighbor solicitations for other nodes' IPv6 addresses, so those are routed",
    source: /routes/,
    pattern: /^fd01:e:[\da-f:]+\/(65 via|81 dev) .*/,
  },
  {
    reason: "an internal network has routes to DNS and virtual IPs, and never Docker 20.10's unusable default route",
    source: /^job routes/,
    pattern: /^(default|11\.0\.0\.0\/8|198\.51\.100\.[123]) via .*/,
  },
];

function hideDifferences(view: SelfView): SelfView {
  const hide = (key: string, line: string): string =>
    DIFFERENCES.filter(({ source }) => source.test(key)).reduce(
      (text, { pattern, replacement = "" }) => text.replace(pattern, replacement),
      line,
    );
  const entries = Object.entries(view).map(([key, lines]) => {
    const kept = lines.map((line) => hide(key, line)).filter((line) => line !== "");
    return [key, /interfaces|resolver/.test(key) ? kept : kept.sort()];
  });
  return Object.fromEntries(entries);
}

/** Returns edits of the file, each followed by `up`, and other commands. */
function drawSteps(seed: number): Step[] {
  const random = seededRandom(seed);
  const pick = <T>(items: readonly T[]): T => items[Math.floor(random() * items.length)] as T;
  let services = SERVICES;
  return Array.from({ length: STEPS }, (_, index): Step => {
    const name = pick(Object.keys(services));
    const { [name]: service, ...others } = services;
    // `front` and `back` stay in use, because a network that is added later needs another `prepare`.
    const edits: Services[] = [
      { ...others, [`${name}${index}`]: service as Service },
      { ...services, [name]: { ...service, networks: pick([["front"], ["back"], ["front", "back"]]) } },
      { ...services, [name]: { networks: ["front"], ports: [`${8090 + index}:80`] } },
      { ...services, [`new${index}`]: { networks: [pick(["front", "back"])], expose: ["80"] } },
    ];
    if (random() < 0.4) return [services, pick(COMMANDS)];
    services = pick(edits);
    return [services, UP];
  });
}

describeComposePrograms("a prepared project compared with plain Docker", (program, engine) => {
  describe("on one host", () => {
    let lab: ComposeHost;

    const write = (services: Services, networks: object = NETWORKS) =>
      lab.write({
        services: Object.fromEntries(Object.entries(services).map(([name, each]) => [name, whoService(name, each)])),
        networks,
      });

    /** Returns the role of each address, and the IPv4 routes of each service. */
    async function readAddresses(names: readonly string[]) {
      const roles = new Map<string, string>([
        [HOST[4], "host"],
        [VISITOR[4], "visitor"],
        [HOST[6], "host"],
        // Before release 27, Docker's proxy hides IPv6 clients even from a container with IPv6. The driver does not.
        [VISITOR[6], engine.release < 27 ? "gateway" : "visitor"],
      ]);
      const routes = new Map<string, string>();
      for (const name of names) {
        routes.set(name, await lab.inService(name, "busybox ip route"));
        const ipv6 = await lab.inService(name, "sh -c 'busybox ip -6 address; busybox ip -6 route'");
        for (const [, kind, address = ""] of `${routes.get(name)}\n${ipv6}`.matchAll(OWN_ADDRESS))
          roles.set(address.includes(":") ? `[${address}]` : address, kind === "default via" ? "gateway" : name);
      }
      return { roles, routes };
    }

    /** Describes the running containers. Addresses are replaced with their roles. */
    async function observe(): Promise<object> {
      const inspected = JSON.parse(
        await lab.host.must("docker ps --quiet | xargs --no-run-if-empty docker inspect | jq --slurp 'add // []'"),
      );
      const containers = new Map<
        string,
        { NetworkSettings: { Ports: Record<string, { HostPort: string }[] | null>; Networks: object } }
      >(
        inspected.map((each: { Config: { Labels: Record<string, string> } }) => [
          each.Config.Labels["com.docker.compose.service"],
          each,
        ]),
      );
      const names = [...containers.keys()].sort();
      const { roles, routes } = await readAddresses(names);
      const nameClient = (answer: string) =>
        answer.replace(/ (\S+)$/, (_all, address) => ` from ${roles.get(address) ?? address}`);
      const describeService = async (name: string) => {
        const Ports = containers.get(name)?.NetworkSettings.Ports ?? {};
        const hostPorts = [
          ...new Set(Object.values(Ports).flatMap((each) => (each ?? []).map(({ HostPort }) => HostPort))),
        ].sort();
        const networksOf = (each: string) =>
          Object.keys(containers.get(each)?.NetworkSettings.Networks ?? { shop_front: {} });
        // Docker drops some forbidden requests silently, so only those get a short timeout.
        const secondsFor = (peer: string) =>
          networksOf(peer).some((each) => networksOf(name).includes(each)) ? REPLY_SECONDS : PROBE_SECONDS;
        const probes = [
          ...[...names, VISITOR[4]].map((peer) => [peer, lab.inService(name, ask(peer, secondsFor(peer)))] as const),
          ...hostPorts.flatMap((port) => [
            ...[HOST[4], HOST[6]].map(
              (to) => [`visitor to ${to}:${port}`, outputOf(lab.visitor, ask(`${to}:${port}`))] as const,
            ),
            ...["127.0.0.1", "[::1]", HOST[4]].map(
              (to) => [`host to ${to}:${port}`, outputOf(lab.host, ask(`${to}:${port}`))] as const,
            ),
            [`itself to port ${port}`, lab.inService(name, ask(`${HOST[4]}:${port}`))] as const,
          ]),
        ];
        const answers = Object.fromEntries(
          await Promise.all(probes.map(async ([title, answer]) => [title, nameClient(await answer)])),
        );
        // Docker 29 lists exposed ports on its own internal bridges. A plugin's internal network cannot report them.
        const isUnreported = engine.release >= 29 && networksOf(name).join() === "shop_back";
        const ports = Object.entries(Ports)
          .filter(([, bindings]) => !(isUnreported && bindings === null))
          .map(([port, bindings]) => [port, bindings?.map((each) => JSON.stringify(each)).sort()]);
        const subnets = [...(routes.get(name) ?? "").matchAll(/^(\S+) dev .* src /gm)].map(([, subnet]) => subnet);
        const listNeighbors = (subnet: string | undefined) =>
          names.filter((other) => routes.get(other)?.includes(`${subnet} dev`)).join();
        const source = /src (\S+)/.exec(await lab.inService(name, `busybox ip route get ${VISITOR[4]}`))?.[1];
        const gateway = Object.entries(containers.get(name)?.NetworkSettings.Networks ?? {}).find(
          ([, { IPAddress }]) => IPAddress === source,
        )?.[0];
        // Docker 20.10 adds a default route even to an internal network.
        const exit = answers[VISITOR[4]] === "failed" ? undefined : gateway;
        return { ports: Object.fromEntries(ports), subnets: subnets.map(listNeighbors).sort(), exit, answers };
      };
      return Object.fromEntries(await Promise.all(names.map(async (name) => [name, await describeService(name)])));
    }

    /** Returns an observation that the next one confirms, because servers need a moment to start. */
    async function observeSettled(): Promise<object> {
      let previous: object | undefined;
      return await retry(async () => {
        const [before, current] = [previous, await observe()];
        previous = current;
        expect(current).to.deep.equal(before);
        return current;
      });
    }

    /** `warnings` matches the only lines that `prepare` may print as warnings. */
    async function compare(steps: readonly Step[], networks?: object, warnings = /^$/, flags = ""): Promise<void> {
      const run = async ([services, command]: Step) => {
        await write(services, networks);
        return await lab.compose(command).then(
          () => "succeeds",
          () => "fails",
        );
      };
      const expected: [outcome: string, observed: object][] = [];
      for (const step of steps) expected.push([await run(step), await observeSettled()]);
      await lab.compose("down --remove-orphans");
      await write(steps[0]?.[0] ?? SERVICES, networks);
      for (const line of (await lab.manage(`prepare ${flags}`)).match(/^warning.*/gm) ?? [])
        expect(line).to.match(warnings);
      for (const [index, step] of steps.entries()) {
        const title = `seed ${SEED}, step ${index}: ${JSON.stringify(step)}`;
        expect(await run(step), title).to.equal(expected[index]?.[0]);
        await retry(async () => expect(await observe(), title).to.deep.equal(expected[index]?.[1]));
      }
    }

    /** Creates a network of another driver, and returns a project whose service is also on that network. */
    async function createOutside(name: string, options: string): Promise<[Services, object]> {
      await lab.host.must(`docker network rm a_outside z_outside; docker network create ${options} ${name}`);
      return [{ web: { networks: ["front", name], ports: ["8080:80"] } }, { front: {}, [name]: { external: true } }];
    }

    async function compareBeside(name: string, options: string): Promise<void> {
      const [services, networks] = await createOutside(name, options);
      await compare([[services, UP]], networks, new RegExp(`external network ${name} does not span hosts`));
    }

    async function expectWarningBeside(options: string): Promise<void> {
      await write(...(await createOutside("z_outside", options)));
      expect(await lab.manage("prepare")).to.match(/do not see the ports of service web.*network z_outside/);
      await lab.compose(UP);
      await retry(async () => {
        expect(await outputOf(lab.visitor, ask(`${HOST[4]}:8080`, PROBE_SECONDS))).to.equal(`web ${VISITOR[4]}`);
        expect(await lab.inService("web", ask(VISITOR[4], PROBE_SECONDS))).to.equal(`visitor ${HOST[4]}`);
      });
    }

    /** Compares the view of each container's process after each event. */
    async function compareSelfViews(front: object, flags = ""): Promise<void> {
      const services = Object.entries(OBSERVERS).map(([name, each]) => [
        name,
        { ...each, restart: "always", volumes: [LOOKUP_VOLUME] },
      ]);
      const events = {
        start: () => lab.compose(UP),
        "network connect": () => lab.host.must(`docker network connect shop_side ${lab.idOf("web")}`),
        "network disconnect": () => lab.host.must(`docker network disconnect shop_side ${lab.idOf("web")}`),
        "container restart": () => lab.compose("restart --timeout 0"),
        "Docker restart": async () => {
          await lab.host.must("pid=$(pidof dockerd); kill $pid; while [ -e /proc/$pid/exe ]; do sleep 0.1; done");
          await startDocker(lab.host.machine);
        },
      };
      await write(Object.fromEntries(services), { ...NETWORKS, front, side: {} });
      const roles = new Map<string, string>();
      const read = async () => hideDifferences(await readSelfView(lab, roles));
      const expected = new Map<string, SelfView>();
      for (const [title, run] of Object.entries(events)) {
        await run();
        expected.set(title, await read());
      }
      for (const library of ["glibc", "musl"])
        expect(expected.get("start")?.[`api ${library}`]?.join("\n")).to.match(/^db IPv4: <db on shop_front> .*db.1/m);
      await lab.compose("down");
      await lab.manage(`prepare ${flags}`);
      for (const [title, run] of Object.entries(events)) {
        await run();
        await retry(async () => expect(await read(), title).to.deep.equal(expected.get(title)));
      }
      // The comparison can wait, but an entry script reads the file at once.
      const hosts = await lab.host.must("docker run --rm --network shop_front --hostname own busybox cat /etc/hosts");
      expect(hosts).to.match(/^[\d.]+\town$/m);
    }

    before(async () => {
      lab = await ComposeHost.start(program, engine);
      await buildLookupPrograms(lab);
      await lab.host.must("ip link add lan0 up type veth peer name lan1; ip link set lan1 up");
    });
    afterEach(async () => {
      await lab.compose("down --remove-orphans");
      await lab.manage("remove");
    });
    after(() => lab?.stop());

    it("has the same ports, subnets, names and client addresses", async () => {
      await compare([[SERVICES, UP]]);
      expect(await observe()).to.nested.include({ "web.answers.db": "db from web", "api.answers.db": "failed" });
    });

    it("shows a process the same files, interfaces, routes and names", () => compareSelfViews({}));

    it("shows a process the same with IPv6", () =>
      compareSelfViews({ enable_ipv6: true, ipam: { config: [{ subnet: "fd00:46::/64" }] } }, "--auto-subnet"));

    it("follows a seeded sequence of edits and commands", () => compare([[SERVICES, UP], ...drawSteps(SEED)]));

    it("has them also on a network with IPv6", () =>
      compare(
        [[SERVICES, UP]],
        { ...NETWORKS, front: { enable_ipv6: true, ipam: { config: [{ subnet: "fd00:46::/64" }] } } },
        /^$/,
        "--auto-subnet",
      ));

    for (const [title, [name, options]] of Object.entries(OUTSIDE_NETWORKS))
      it(`has the same default route and ports beside ${title}`, () => compareBeside(name, options));

    it("has the same default route and ports beside an internal bridge, or is warned", () =>
      engine.release >= 25 ? compareBeside("a_outside", "--internal") : expectWarningBeside("--internal"));

    it("keeps its ports beside a macvlan network, and is warned that Docker cannot report them", () =>
      expectWarningBeside("--driver macvlan --opt parent=lan0"));

    it("leaves a port to the host's program beside a macvlan network", async () => {
      await write(...(await createOutside("z_outside", "--driver macvlan --opt parent=lan0")));
      await lab.manage("prepare");
      const server = await lab.host.machine.start(["sh", "-c", `echo starts; ${whoServer("host", "8080")}`]);
      try {
        const askHost = () => outputOf(lab.visitor, ask(`${HOST[4]}:8080`, PROBE_SECONDS));
        await retry(async () => expect(await askHost()).to.equal(`host ${VISITOR[4]}`));
        expect(await lab.compose(UP).catch(String)).to.match(/address already in use: busybox/);
        expect(await askHost()).to.equal(`host ${VISITOR[4]}`);
      } finally {
        await server.stop();
      }
    });

    it("is warned about ports that Docker cannot report", async () => {
      await write(SERVICES, {
        ...NETWORKS,
        front: { driver_opts: { "com.docker.network.bridge.host_binding_ipv4": HOST[4] } },
      });
      expect(await lab.manage("prepare"))
        .to.include("do not see the ports of service web")
        .and.include("service api");
      await lab.compose(UP);
      await retry(async () =>
        expect(await outputOf(lab.visitor, ask(`${HOST[4]}:8080`))).to.equal(`web ${VISITOR[4]}`),
      );
      expect(await outputOf(lab.host, ask("127.0.0.1:8080"))).to.equal("failed");
    });
  });
});
