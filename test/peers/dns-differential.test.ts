import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import {
  ADDRESSES,
  buildClients,
  RESOLVED_TREE,
  ResolverHost,
  SERVERS,
  VPN_SERVER,
} from "../support/dns/resolver-host.ts";
import { EXECUTABLE } from "../support/lab/lab.ts";
import { casesByLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

/** The result for each name. A `*` is replaced for each lookup, so that no cache has the name. */
type View = Readonly<Record<string, string>>;
const { internal, external } = ADDRESSES;
const EVERYWHERE: View = { "www.*.example": external, "missing.*.example": "denied" };
const INSIDE: View = { ...EVERYWHERE, "db.*.corp.example": internal, "www.*.corp.example": internal };
const OUTSIDE: View = { ...EVERYWHERE, "db.*.corp.example": "denied", "www.*.corp.example": external };
const SLOW: View = { ...INSIDE, "slow.*.corp.example": internal };

interface Step {
  /** Changes both hosts. The first step runs before the installation. */
  readonly script: string;
  readonly view: View;
  /** The view of the host without dcos-net, if dcos-net is meant to do better. */
  readonly plainView?: View;
  /** A part of the reason why `status` reports a change as held back. */
  readonly heldBack?: string;
  /** True if the host cannot resolve cluster names. */
  readonly bypassesNode?: boolean;
}

interface HostKind {
  readonly title: string;
  readonly settings?: object;
  readonly steps: readonly Step[];
  /** musl queries all servers at once and ignores `use-vc`, so only glibc is a reference for some hosts. */
  readonly hasMuslReference?: false;
  /** False if containers cannot get the host's view from the node's DNS server. */
  readonly servesContainers?: false;
  readonly isStandard?: true;
}

const list = (...servers: string[]): string => `conf ${servers.map((server) => `'nameserver ${server}'`).join(" ")}`;
const UNMANAGED = { dns_resolv_conf: "" };
const UPLINK = `resolvectl dns eth0 ${SERVERS.public}`;
const VPN_UP = `resolvectl domain vpn0 '~corp.example'; resolvectl dns vpn0 ${VPN_SERVER}`;
const VPN_CLIENT: Step = {
  script: `cp /etc/resolv.conf /run/previous.conf; relay 127.0.0.100 --resolv-file=/run/previous.conf; ${list("127.0.0.100")}`,
  view: INSIDE,
  heldBack: "forwards to this node",
};

function listVpnSteps(start: string, bypassesNode: boolean): Step[] {
  return [
    { script: start, view: OUTSIDE, bypassesNode },
    { script: VPN_UP, view: INSIDE, bypassesNode },
    { script: "resolvectl revert vpn0", view: OUTSIDE, bypassesNode },
  ];
}

const HOSTS: readonly HostKind[] = [
  {
    title: "a slow link-local resolver before a public one",
    steps: [{ script: list(`${SERVERS.linkLocal}%eth0`, SERVERS.public), view: SLOW }],
    hasMuslReference: false,
    isStandard: true,
  },
  {
    title: "systemd-resolved with a VPN",
    steps: [{ script: `resolved; ${UPLINK}; ${VPN_UP}`, view: INSIDE }],
    isStandard: true,
  },
  {
    title: "a VPN client that takes resolv.conf over",
    steps: [{ script: list(SERVERS.site), view: {} }, VPN_CLIENT],
    isStandard: true,
  },
  {
    title: "a slow resolver, and a VPN client that comes and goes",
    steps: [
      { script: list(SERVERS.site), view: SLOW },
      VPN_CLIENT,
      { script: "mv /run/previous.conf /etc/resolv.conf", view: INSIDE },
    ],
  },
  {
    title: "a first resolver that fails and recovers",
    steps: [
      { script: list(SERVERS.site, SERVERS.public), view: SLOW },
      { script: `silence ${SERVERS.site}`, view: OUTSIDE },
      { script: "repair", view: INSIDE },
    ],
    hasMuslReference: false,
  },
  {
    title: "the option rotate",
    steps: [{ script: `${list(SERVERS.site, VPN_SERVER)} 'options rotate timeout:9'`, view: SLOW }],
  },
  {
    title: "the option use-vc",
    steps: [{ script: `${list(SERVERS.tcpOnly)} 'options use-vc'`, view: INSIDE }],
    hasMuslReference: false,
  },
  {
    title: "a search list",
    steps: [{ script: `${list(SERVERS.site)} 'search corp.example' 'options ndots:2'`, view: { "www.*": internal } }],
    servesContainers: false,
  },
  {
    title: "dnsmasq with a zone",
    steps: [
      {
        script: `relay 127.0.0.1 --no-resolv --server=${SERVERS.public} --server=/corp.example/${SERVERS.site}; ${list("127.0.0.1")}`,
        view: INSIDE,
      },
    ],
  },
  {
    title: "a later VPN behind the stub resolver",
    settings: UNMANAGED,
    steps: listVpnSteps(`resolved; ${UPLINK}`, true),
  },
  { title: "a later VPN and a global server", steps: listVpnSteps(`resolved DNS=${SERVERS.public}`, false) },
  { title: "a later VPN while systemd-resolved reads resolv.conf", steps: listVpnSteps(`resolved; ${UPLINK}`, false) },
  {
    title: "a VPN that takes all names",
    steps: [
      { script: `resolved; ${UPLINK}; resolvectl domain vpn0 '~.'; resolvectl dns vpn0 ${VPN_SERVER}`, view: SLOW },
    ],
  },
  {
    title: "only fallback servers",
    steps: [
      { script: `resolved FallbackDNS=${SERVERS.site}`, view: INSIDE, heldBack: "FallbackDNS", bypassesNode: true },
    ],
  },
  {
    title: "a link that requires TLS",
    steps: [
      {
        script: `resolved; ${UPLINK}; resolvectl dnsovertls vpn0 yes; ${VPN_UP}`,
        view: EVERYWHERE,
        heldBack: "DNS over TLS",
        bypassesNode: true,
      },
    ],
  },
  {
    title: "dns_upstreams that does not work yet",
    settings: { dns_upstreams: VPN_SERVER },
    steps: [
      {
        script: `${list(SERVERS.site)}; silence ${VPN_SERVER}`,
        view: INSIDE,
        heldBack: "set dns_upstreams",
        bypassesNode: true,
      },
      { script: "repair", view: INSIDE },
    ],
    servesContainers: false,
  },
  {
    title: "a new resolv.conf whose server does not work yet",
    steps: [
      { script: list(SERVERS.public), view: OUTSIDE },
      {
        script: `silence ${SERVERS.site}; ${list(SERVERS.site)}`,
        view: OUTSIDE,
        plainView: { "www.*.example": "failed" },
        heldBack: "no working server",
      },
      { script: "repair", view: INSIDE },
    ],
  },
  { title: "no working resolver", steps: [{ script: list(SERVERS.tcpOnly), view: { "www.*.example": "failed" } }] },
];

const NEEDS = { programs: ["gcc", "musl-gcc", "dnsmasq", "dbus-daemon", "dig", "nft"], files: [RESOLVED_TREE] };

describePeer("external names on twin hosts with and without dcos-net", NEEDS, function () {
  this.timeout(TEST_LIMIT_MS);
  let directory = "";
  let plain: ResolverHost;
  let node: ResolverHost;

  before(async () => {
    directory = mkdtempSync(`${tmpdir()}/dns-clients-`);
    await buildClients(directory);
  });
  after(() => rmSync(directory, { recursive: true }));
  beforeEach(async () => {
    [plain, node] = await Promise.all([ResolverHost.start(), ResolverHost.start()]);
  });
  afterEach(() => Promise.all([plain.stop(), node.stop()]));

  async function expectView(
    host: ResolverHost,
    client: string,
    view: View,
    label: string,
    usesNode = false,
  ): Promise<void> {
    const lookUp = async (name: string) => [
      name,
      await host.lookUp(`${directory}/${client}`, name.replace("*", `${label}-${client}`), usesNode),
    ];
    expect(Object.fromEntries(await Promise.all(Object.keys(view).map(lookUp))), `${label}, ${client}`).to.deep.equal(
      view,
    );
  }

  async function checkPlain(
    { hasMuslReference }: HostKind,
    { view, plainView = view }: Step,
    index: number,
  ): Promise<void> {
    const clients = hasMuslReference === false ? ["glibc"] : ["glibc", "musl"];
    await Promise.all(clients.map((client) => expectView(plain, client, plainView, `before${index}`)));
  }

  async function checkNode({ settings, servesContainers }: HostKind, step: Step, index: number): Promise<void> {
    const { view, heldBack, bypassesNode } = step;
    if (index === 0) await node.install({ dns_resolv_conf: "/etc/resolv.conf", ...settings });
    await retry(async () => {
      const health = await node.machine.must(["curl", "--silent", "127.0.0.1:62080/health"]);
      if (heldBack === undefined) expect(health).not.to.include("held back");
      else expect(health).to.include(heldBack);
      if (!bypassesNode) await expectView(node, "glibc", { "ready.spartan.": "127.0.0.1" }, "cluster");
      // This name is the same in every step, so a cached denial would keep the wait from ending.
      const result = view["db.*.corp.example"];
      if (result !== undefined && servesContainers !== false && (index > 0 || result === "denied"))
        await expectView(node, "glibc", { "db.*.corp.example": result }, "cached", true);
    });
    if (heldBack !== undefined)
      await retry(async () =>
        expect((await node.machine.run([EXECUTABLE, "status", "--verbose"])).stdout).to.match(/held\s+back/),
      );
    const label = `after${index}`;
    await Promise.all(
      ["glibc", "musl"].flatMap((client) => [
        expectView(node, client, view, label),
        servesContainers !== false && expectView(node, client, view, `${label}-container`, true),
      ]),
    );
    const leaked = node.publicNames.filter((name) => name.includes(label) && name.endsWith(".corp.example"));
    if (Object.values(view).includes(internal)) expect(leaked, "names at the public resolver").to.deep.equal([]);
  }

  for (const kind of casesByLevel(HOSTS, ({ isStandard }) => isStandard === true)) {
    it(`resolve alike with ${kind.title}`, async () => {
      for (const [index, step] of kind.steps.entries()) {
        await Promise.all([plain.run(step.script), node.run(step.script)]);
        await Promise.all([checkPlain(kind, step, index), checkNode(kind, step, index)]);
      }
    });
  }
});
