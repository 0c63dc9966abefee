import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { statusPath } from "../../agent/status/status-file.ts";
import { asList, readArray, readMember } from "../../lib/formats/lenient-json.ts";
import { describeShape } from "../released/output.ts";
import { callFirstNode, type RpcCapture } from "../released/record-rpc.ts";
import { setCurrentBootId } from "../released/recording.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { RELEASES_BEFORE_0_4 } from "../support/released.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

// Starts current agents on the directories that three lab nodes of an earlier release wrote, and compares their reports
// with the recorded ones. See test/released/README.md.

const HERE = join(import.meta.dir, "../golden/released");
const FIXTURES = process.env["DCOS_NET_FIXTURES"];
const RECORDED = [HERE, ...(FIXTURES === undefined ? [] : [join(FIXTURES, "released")])]
  .filter((directory) => existsSync(directory))
  .flatMap((directory) => readdirSync(directory).map((release) => join(directory, release)));

const ALL = [1, 2, 3] as const;
const STORED = ["state", "leases", "tasks"];

interface NodeLine {
  readonly id: string;
  readonly vtep: readonly string[];
  readonly subnets: Readonly<Record<string, readonly string[]>>;
}
interface VipLine {
  readonly vip: string;
  readonly addresses: readonly { readonly ip: string }[];
  readonly backend: readonly { readonly ip: string; readonly port: number }[];
}
interface LeaseLine {
  readonly network: string;
  readonly used: number;
  readonly holders: readonly { readonly id: string }[];
}

/** The part of each command's output that must survive an upgrade. */
const KEPT = {
  "node ls": (nodes: readonly NodeLine[]) => nodes.map(({ id, vtep, subnets }) => ({ id, vtep, subnets })),
  "vip ls": (vips: readonly VipLine[]) =>
    // Without Marathon applications, the load balancer no longer has port 9091.
    vips
      .filter(({ vip }) => !vip.endsWith(":9091"))
      .map(({ vip, addresses, backend }) => ({
        vip,
        addresses: addresses.map(({ ip }) => ip),
        backend: backend.map(({ ip, port }) => `${ip} ${port}`),
      })),
  "ipam show": (networks: readonly LeaseLine[]) =>
    networks.map(({ network, used, holders }) => ({ network, used, holders: holders.map(({ id }) => id) })),
  "drain ls": (drains: readonly Record<string, unknown>[]) =>
    drains.map(({ target, id, since, owner }) => ({ target, id, since, owner })),
  "pool list": (pools: unknown) => pools,
  "policy show": (policies: unknown) => policies,
  "binding ls": (bindings: unknown) => bindings,
  "network ls": (networks: readonly Record<string, unknown>[]) => networks.map(({ containers: _, ...rest }) => rest),
};

restAtFullLevel();

for (const recorded of RECORDED) {
  describeLab(`nodes with the stored state of release ${recorded.split("/").at(-1)}`, function () {
    this.timeout(TEST_LIMIT_MS);
    const hasLayer7 = existsSync(join(recorded, "pool-list.json"));
    const hasDefinition = existsSync(join(recorded, "rpc.json"));
    const settings = {
      ...(hasLayer7 && { l7: "on" }),
      // These releases preferred a backend's host port to its overlay address.
      ...(RELEASES_BEFORE_0_4.some((release) => recorded.endsWith(release)) && { task_reach: "declared" }),
    };
    const lab = useClusterLab();

    const expectRecorded = async (number: number, words: keyof typeof KEPT, file: string) => {
      const keep = KEPT[words] as (value: unknown) => unknown;
      const request = async () => {
        const config = lab.path(number, "config.json");
        const text = await lab.onHost(number, "dcos-net", "--config", config, ...words.split(" "), "--json");
        return JSON.stringify(keep(JSON.parse(text)), null, 1);
      };
      const wanted = JSON.stringify(keep(JSON.parse(readFileSync(join(recorded, file), "utf8"))), null, 1);
      await retry(async () => expect(await request()).to.equal(wanted));
    };

    before(async () => {
      await lab.up("--nodes", "3");
      for (const number of ALL) await lab.signal(number, "SIGTERM");
      for (const number of ALL) {
        for (const name of STORED) {
          const to = lab.path(number, name);
          rmSync(to, { recursive: true, force: true });
          mkdirSync(to);
          const from = join(recorded, `n${number}`, name);
          if (existsSync(from)) cpSync(from, to, { recursive: true });
        }
        // The status file would show that this build, and not the release, last ran on the host.
        rmSync(statusPath(lab.path(number, "run")));
        lab.configure(number, { ...lab.config(number), ...settings });
        setCurrentBootId(lab.path(number, "leases"));
      }
      if (hasDefinition)
        writeFileSync(lab.config(1)["cluster_secret_file"] ?? "", readFileSync(join(recorded, "secret")));
      for (const number of ALL) await lab.start(number);
    });

    it("keep their IDs, tunnel endpoints and subnets", async () => {
      await lab.agree(ALL, 3);
      await expectRecorded(1, "node ls", "node-ls.json");
    });

    it("balance the same virtual IPs", () => expectRecorded(1, "vip ls", "vip-ls.json"));

    if (hasLayer7) {
      it("keep drains and pool definitions", async () => {
        await expectRecorded(1, "drain ls", "drain-ls.json");
        await expectRecorded(1, "pool list", "pool-list.json");
      });
    }

    if (hasDefinition) {
      it("keep policies, bindings and networks", async () => {
        for (const words of ["policy show", "binding ls", "network ls"] as const)
          await expectRecorded(1, words, `${words.replace(" ", "-")}.json`);
      });

      it("answer the recorded peer RPC requests with the same identity and fields", async () => {
        let listed: string[] = [];
        for (const capture of JSON.parse(readFileSync(join(recorded, "rpc.json"), "utf8")) as RpcCapture[]) {
          // Like a peer, the test fetches the records that the node has listed.
          const isFetch = capture.request.method === "definition.fetch";
          const request = isFetch ? { ...capture.request, body: { ids: listed } } : capture.request;
          const { serverKey, reply } = await callFirstNode(lab, request);
          listed = readArray(readMember(reply, "body"), "hashes").map((pair) => String(asList(pair)[0]));
          expect(serverKey).to.equal(capture.serverKey);
          expect(describeShape(reply), capture.request.method).to.include.members(describeShape(capture.reply));
        }
      });
    }

    it("keep their leases and allocate an unused address to a new container", async () => {
      const taken = ALL.flatMap((number) => {
        const directory = join(lab.path(number, "leases"), "dcos");
        return existsSync(directory) ? readdirSync(directory) : [];
      });
      for (const number of ALL) {
        const file = `ipam-n${number}.json`;
        if (existsSync(join(recorded, file))) await expectRecorded(number, "ipam show", file);
        await lab.labs.ok("lab", "run", "--node", String(number), "--name", `new${number}`, "--", "sleep", "1h");
        expect(taken).not.to.include(await lab.addressOf(`new${number}`));
      }
    });
  });
}
