import { expect } from "chai";
import type { TrafficReport } from "../../diagnosis/traffic/report.ts";
import type { DenialsBody } from "../../policy/api/policy-audit.ts";
import { repeatScript, runScript, startClientCluster } from "../support/diagnosis/canary-clients.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { writeTasks } from "../support/l4lb/vip-lab.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { enforcePolicies } from "../support/policy/lab.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

restAtFullLevel();

const VIP = "11.9.0.1";
/** Every policy allows this port, on which nothing listens. */
const DEAD = { ports: "tcp/99" };
/** The server's ports: TCP and UDP, each directly and behind the virtual IP. */
const PORTS = ["tcp/80", "udp/53", "tcp/81", "udp/5300"];

// `client` is on n1, and `near` shares n2 with the server `web`. Both clients keep sending during all tests.
describeLab("clients that a policy refuses", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  const listFindings = () => [1, 2].flatMap((host) => lab.findings(host));
  /** Each finding that ever appeared, except the notices of refusals. */
  const others = new Set<string>();
  let web = "";

  before(async () => {
    await startClientCluster(lab);
    await lab.labs.ok("lab", "run", "--node", "2", "--name", "near", "--", "sleep", "1d");
    web = await lab.addressOf("web");
    const ports = [
      { container: 81, vips: [`${VIP}:8081`] },
      { protocol: "udp", container: 5300, vips: [`${VIP}:5353`] },
    ];
    writeTasks(lab, 2, "web", [{ id: "web", name: "web", mode: "container", addresses: [web], ports }]);
    const requests = ["get $WEB:80", "query @$WEB", `get ${VIP}:8081`, `query -p 5353 +nocookie @${VIP}`];
    for (const name of ["client", "near"]) {
      const enter = `IN_CLIENT="nsenter --net=${await lab.netnsOf(name)}"`;
      for (const request of requests) await retry(() => runScript(lab, 1, `${enter}; ${request}`));
      for (const request of requests) repeatScript(lab, `${enter}; ${request}`);
    }
    repeatScript(lab, "get $WEB:99");
    await retry(() => expect(listFindings().filter(({ severity }) => severity !== "notice")).to.deep.equal([]));
    const timer = setInterval(() => {
      for (const { kind, severity, object } of listFindings())
        if (kind !== "policy-refuses") others.add(`${severity} ${kind} ${/:\d+/.exec(object)}`);
    }, 500);
    lab.onClose(() => clearInterval(timer));
  });

  async function expectNotices(policy: string, clients: readonly string[]): Promise<void> {
    const behindVip: Record<string, string> = { 8081: "81", 5353: "5300" };
    await retry(() => {
      const notices = listFindings().flatMap(({ kind, severity, object, cause, policies }) => {
        if (kind !== "policy-refuses") return [];
        const [, client, port = "", udp] = /from (\w+)\.lab .*?:(\d+)(\/udp)?/.exec(object) ?? [];
        expect(cause).to.include(`policy ${policy} `);
        return `${severity} ${policies} ${client} ${udp ? "udp" : "tcp"}/${behindVip[port] ?? port}`;
      });
      const expected = clients.flatMap((client) => PORTS.map((port) => `notice ${policy} ${client} ${port}`));
      expect([...new Set(notices)]).to.have.members(expected);
    });
    await retry(() => expect(lab.findings(1).map(({ kind }) => kind)).to.include("client-fails"));
    // A timer collects these, so they can lag behind the query above.
    await retry(() => expect([...others]).to.deep.equal(["notice client-fails :99"]));
    for (const host of [1, 2]) expect(await lab.command(host, "status")).to.match(/^healthy(?!, but)/);
  }

  const admit = (name: string, client: string) => [
    { name, tasks: { name: "web" }, ingress: [DEAD, { from: { name: client } }] },
  ];

  it("are notices that name an egress policy, while a dead server is still reported", async () => {
    await enforcePolicies(lab, [{ name: "no-egress", tasks: { name: ["client", "near"] }, egress: [DEAD] }]);
    await expectNotices("no-egress", ["client", "near"]);
  });

  it("are notices that name an ingress policy on the client's own node", async () => {
    await enforcePolicies(lab, admit("only-client", "client"));
    await expectNotices("only-client", ["near"]);
  });

  it("are notices that name an ingress policy on another node", async () => {
    await enforcePolicies(lab, admit("only-near", "near"));
    await expectNotices("only-near", ["client"]);
  });

  it("have their policy in the denials, the traffic and a trace", async () => {
    const { denials } = await lab.api<DenialsBody>(1, "/v1/policy/denials?policy=only-near&since=600");
    expect(denials.map(({ protocol, port }) => `${protocol}/${port}`)).to.include.members(PORTS);
    expect(await Remedies.inLab(lab, 1).run("policy-refuses", "dcos-net policy denied")).to.match(
      /^refused +client\.lab +web\.lab +tcp\/80 +ingress +only-near /m,
    );
    // The denials are counted on n2, so these names come from the client's node alone.
    const { pairs } = await lab.api<TrafficReport>(1, "/v1/traffic?node=n1&protocol=tcp&service=client.lab");
    const named = pairs.map(({ port, policies = [] }) => `${port} ${policies.includes("only-near")}`);
    expect(named).to.have.members(["80 true", "81 true", "99 false"]);
    await retry(async () => {
      const onServer = await lab.api<TrafficReport>(1, "/v1/traffic?node=n2&protocol=udp&service=client.lab");
      expect(onServer.pairs.map(({ policies }) => policies)).to.deep.equal([["only-near"], ["only-near"]]);
    });
    expect(await lab.command(2, "traffic")).to.match(/^refused by .*only-near.*\n {2}client\.lab -> web\.lab /m);
    const trace = await lab.tryCommand(1, "trace", "--json", "--from", await lab.addressOf("client"), `${web}:80`);
    expect(JSON.parse(trace.stdout).broken).to.deep.include({ hop: "policy", policies: ["only-near"] });
  });

  it("leave no finding behind once a rule admits them", async () => {
    await Remedies.inLab(lab, 1).follow("policy-refuses", /add a rule/, () =>
      enforcePolicies(lab, [
        { name: "open", tasks: { name: "web" }, ingress: [{ from: { name: ["client", "near"] } }] },
      ]),
    );
    await expectNotices("open", []);
  });
});
