import { readFileSync } from "node:fs";
import { expect } from "chai";
import { FEATURES } from "../../cli/features.ts";
import { IPVS_TABLE } from "../../l4lb/dataplanes/table-names.ts";
import { multicastFeature } from "../../overlay/multicast/agent/feature.ts";
import { hasProtectedTables } from "../support/kernel/release.ts";
import { RULESET_DAMAGE, Ruleset } from "../support/kernel/ruleset.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { skipBecause } from "../support/needs-root.ts";
import { attachContainer, enforcePolicies, type LabContainer, waitForRevision } from "../support/policy/lab.ts";
import type { Conversation } from "../support/policy/traffic.ts";
import { getTraffic } from "../support/policy/traffic.ts";
import { retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

const VIP = { address: "198.18.5.5", port: 80 };
const POLICY = { name: "web", tasks: { name: "web" }, ingress: [{ from: [{ name: "friend" }] }] };
const CONTAINER_TABLES = ["dcos_bind", "dcos_host_ports", "dcos_masquerade"];

restAtFullLevel();

describeLab("the nftables tables of an agent", function () {
  this.timeout(TEST_LIMIT_MS);
  this.bail(true);
  const lab = useClusterLab();
  let ruleset: Ruleset;
  let web: LabContainer;
  let stranger: LabContainer;
  let connections: Conversation[];
  const damaged = new Set<string>();

  const waitForTables = (present: string[], absent: string[] = []) =>
    retry(() => {
      const names = Object.keys(ruleset.describe()).map((table) => table.split(" ")[1]);
      expect(names).to.include.members(present);
      expect(absent.filter((name) => names.includes(name))).to.deep.equal([]);
    });

  const expectStranger = (expected: "passes" | "refused") =>
    getTraffic(lab).expect([
      { from: stranger, address: web.addresses[0] ?? "", protocol: "tcp", port: 9000, expected },
    ]);

  async function expectRepair(damage: string | (() => Promise<void>)): Promise<void> {
    const before = ruleset.describe();
    await (typeof damage === "string" ? ruleset.load(damage) : damage());
    await retry(() => {
      // The difference between two whole rulesets is too long to print.
      const after = ruleset.describe();
      for (const table in { ...before, ...after }) expect(after[table], table).to.deep.equal(before[table]);
    });
    for (const table of Object.keys(before))
      damaged.add(CONTAINER_TABLES.find((name) => table.endsWith(name)) ?? table.replace("inet ", ""));
    for (const connection of connections)
      for (const end of ["client", "server"] as const) expect(await connection.carries(end, true), end).to.equal(true);
  }

  before(async () => {
    await lab.up("--nodes", "2");
    ruleset = new Ruleset(lab.host(1));
    await lab.reload(1, { protect_tables: "off" });
    await lab.command(1, "network", "create", "red", "--isolated");
    await retry(() => attachContainer(lab, 1, [], { overlay: "red" }));
    const portMappings = [{ hostPort: 8080, containerPort: 9000, protocol: "tcp" }];
    web = await attachContainer(lab, 1, [], { capabilities: { portMappings } });
    const [near, far] = [await attachContainer(lab, 1), await attachContainer(lab, 2)];
    stranger = await attachContainer(lab, 2);
    const ports = [{ protocol: "tcp", container: 80, vips: [`${VIP.address}:${VIP.port}`] }];
    const task = (id: string, name: string, { addresses }: LabContainer) => ({ id, name, addresses });
    lab.setTasks(1, "shop", [{ ...task("web", "web", web), ports }, task("near", "friend", near)]);
    lab.setTasks(2, "shop", [task("far", "friend", far), task("stranger", "stranger", stranger)]);
    await retry(async () =>
      expect(await lab.command(1, "task", "ls"))
        .to.include("stranger")
        .and.include("web"),
    );
    await enforcePolicies(lab, [POLICY]);
    await getTraffic(lab).serve(web, [9000]);
    await retry(() => expect(ruleset.save()).to.include(VIP.address));
    await waitForTables(["dcos_egress", "dcos_traffic", "dcos_tunnel", ...CONTAINER_TABLES]);
    const at = (port: number) => ({ kernel: web.kernel, address: web.addresses[0] ?? "", port });
    connections = [
      await getTraffic(lab).converse("tcp", far, at(81)),
      await getTraffic(lab).converse("tcp", near, at(80), VIP),
    ];
  });

  for (const signal of ["SIGTERM", "SIGKILL"] as const)
    describe(`while the agent is down after ${signal}`, () => {
      const readStatus = async () => (await lab.tryCommand(1, "status", "--verbose")).stdout;

      for (const [name, buildCommands] of Object.entries(RULESET_DAMAGE))
        it(`are repaired at the next start after ${name}`, async () => {
          await retry(() =>
            expect(readFileSync(lab.path(1, "run/tables.json"), "utf8"))
              .to.include("dcos_policy")
              .and.include("dcos_l4lb"),
          );
          await expectRepair(async () => {
            await lab.signal(1, signal);
            expect(await readStatus()).to.include("existing containers stay connected");
            const damage = buildCommands(ruleset);
            ruleset.load(damage);
            if (damage === "flush ruleset")
              expect(await readStatus())
                .to.match(/^NOT HEALTHY: firewall rules were removed/)
                .and.match(/dcos_host_ports, dcos_l4lb, dcos_masquerade, dcos_overlay, dcos_policy/);
            await lab.start(1);
          });
          await retry(() => expectStranger("refused"));
        });
    });

  for (const mode of ["off", "required"])
    describe(`with encryption ${mode}`, () => {
      before(async () => {
        if (mode === "off") return;
        await lab.command(1, "encryption", "set", mode);
        await waitForTables(["dcos_encryption", "dcos_egress"]);
        await retry(() => expect(String(ruleset.describe()["inet dcos_egress"])).not.to.include("masquerade"));
      });

      for (const [name, buildCommands] of Object.entries(RULESET_DAMAGE))
        it(`are repaired after ${name}, and connections stay open`, async () => {
          await expectRepair(buildCommands(ruleset));
          await expectStranger("refused");
        });
    });

  it("can be saved and loaded after a clean stop of an agent that protects them", async function () {
    if (!hasProtectedTables()) skipBecause(this, "protected nftables tables need Linux 6.9");
    const waitForOwned = () =>
      retry(() => {
        const owned = ruleset.save().match(/\w+(?= +\{.*\n\tflags owner)/g);
        expect(owned).to.have.members(["dcos_nat_anchor", "dcos_overlay", "dcos_policy", "dcos_tunnel"]);
      });
    await lab.restart(1, { protect_tables: "on" });
    await waitForOwned();
    await lab.signal(1, "SIGTERM");
    await expectRepair(ruleset.save());
    await expectStranger("refused");
    await lab.start(1);
    await waitForOwned();
    await lab.restart(1, { protect_tables: "off" });
    await waitForRevision(lab);
    await waitForTables(["dcos_traffic", "dcos_tunnel"]);
  });

  it("do not count a change of their protection as a repair", async function () {
    if (!hasProtectedTables()) skipBecause(this, "protected nftables tables need Linux 6.9");
    const countRepairs = () => lab.log(1).split('"event":"foreign change repaired"').length;
    const before = countRepairs();
    const isOwned = () => /dcos_overlay +\{.*\n\tflags owner/.test(ruleset.save());
    for (const mode of ["on", "off"]) {
      await lab.reload(1, { protect_tables: mode });
      await until(() => isOwned() === (mode === "on"), `protect_tables ${mode}`);
      await until(() => ruleset.save().includes("dcos_nat_anchor") === (mode === "on"), `the anchor with ${mode}`);
    }
    expect(countRepairs()).to.equal(before);
  });

  describe("after a reload of an outdated ruleset", () => {
    let saved: string;

    it("follow the current settings and policies", async () => {
      saved = ruleset.save();
      await lab.command(1, "encryption", "set", "off");
      await enforcePolicies(lab, []);
      await lab.reload(1, { traffic_counters: "off" });
      await lab.command(1, "config", "set", "vxlan_port", "64002");
      await waitForTables(["dcos_egress"], ["dcos_encryption", "dcos_policy", "dcos_traffic"]);
      await retry(() => expect(JSON.stringify(ruleset.describe())).to.include("64002").and.not.include("64000"));
      await retry(() => expectStranger("passes"));
      await expectRepair(`${saved}\nadd table inet ${IPVS_TABLE}`);
      await expectStranger("passes");
    });

    it("lose the address bindings of a deleted policy without a periodic pass", async () => {
      const readBindings = (listing: string) => /^table bridge dcos_bind \{.*?^\}/ms.exec(listing)?.[0] ?? "";
      const expectUnbound = () => expect(readBindings(ruleset.save())).not.to.include('comment "dcos ');
      await lab.restart(1, { canary: "off" });
      await lab.agree([1, 2], 2);
      await retry(expectUnbound);
      expect(readBindings(saved)).to.include('comment "dcos ');
      // Without a trigger, each round would wait for a periodic pass, and the test would exceed its time limit.
      for (let round = 0; round < 30; round++) {
        ruleset.load(`delete table bridge dcos_bind\n${readBindings(saved)}`);
        await retry(expectUnbound);
      }
    });

    it("stay absent for disabled features", async () => {
      connections.pop();
      await lab.signal(1, "SIGTERM");
      await lab.start(1, "DCOS_NET_DNS=off", "DCOS_NET_L4LB=off");
      await lab.agree([1, 2], 2);
      await waitForTables(["dcos_tunnel"], ["dcos_dns", "dcos_l4lb"]);
      await expectRepair(saved);
    });

    it("have all been covered", () => {
      const coveredElsewhere = {
        // This kernel may lack IPVS.
        "test/kernel/managed-table.test.ts": [IPVS_TABLE],
        // These tables need Docker containers on two nodes.
        "test/docker/multicast.test.ts": multicastFeature.tables ?? [],
      };
      const declared = FEATURES.flatMap(({ tables = [] }) => tables);
      const covered = [...damaged, ...Object.values(coveredElsewhere).flat()];
      expect(covered).to.have.members([...declared, ...CONTAINER_TABLES]);
    });
  });
});
