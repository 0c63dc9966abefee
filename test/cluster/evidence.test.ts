import { expect } from "chai";
import type { CaptureResult } from "../../diagnosis/evidence/model.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

const API = "http://127.0.0.1:62080";
const VIP = "1.2.3.4";

restAtFullLevel();

describeLab("captures between agents", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  let source: string;
  let sourcePort = 20_000;

  async function post<T>(path: string, body: object, prefix: readonly string[] = []): Promise<T> {
    const request = ["curl", "-s", "-H", "content-type: application/json", "-d", JSON.stringify(body), API + path];
    return JSON.parse(await lab.onHost(1, ...prefix, ...request)) as T;
  }

  function start(): Promise<{ readonly id: string }> {
    const flow = { protocol: "tcp", source, sourcePort: ++sourcePort };
    return post("/v1/captures", { flow, peers: ["n2"], durationMs: 30_000 });
  }

  async function capture(): Promise<CaptureResult> {
    const started = await start();
    await lab.inContainer("client", "sh", "-c", `curl -s -m 0.5 --local-port ${sourcePort} http://${VIP}/ || true`);
    return post("/v1/captures/result", started);
  }

  before(async () => {
    await lab.up("--nodes", "2");
    await lab.labs.ok("lab", "run", "--node", "1", "--name", "client", "--", "sleep", "1d");
    const serve = ["dcos-net", "lab", "serve", "--port", "80"];
    await lab.labs.ok("lab", "run", "--node", "2", "--name", "web", "--vip", `${VIP}:80`, "--", ...serve);
    source = await lab.addressOf("client");
    await retry(() => lab.inContainer("client", "curl", "-fs", "-m", "2", `http://${VIP}/`));
  });

  it("names a rule on the backend's node, and leaves its removal to the operator", async () => {
    const rule = ["-t", "raw", "-A", "PREROUTING", "-d", await lab.addressOf("web"), "-j", "DROP"];
    await lab.onHost(2, "iptables-nft", ...rule);
    const { explanation } = await retry(async () => {
      const result = await capture();
      expect(result.explanation, result.explanation.cause).to.include({ kind: "rule", node: "n2" });
      return result;
    });
    expect(explanation.rule).to.include({ table: "raw", chain: "PREROUTING" });
    expect(explanation.command).to.equal(undefined);
    await lab.onHost(2, "iptables-nft", ...rule.with(2, "-D"));
    await retry(async () => expect((await capture()).explanation.kind).to.equal("answered"));
  });

  it("causes no finding and no repair", async () => {
    const count = () => [1, 2].map((node) => lab.log(node).match(/repair|restor|drift/g)?.length ?? 0);
    await lab.agree([1, 2], 2);
    const before = count();
    const started = await start();
    // Any change of a link makes the agents reconcile.
    for (const node of [1, 2]) await lab.onHost(node, "ip", "link", "set", "lo", "alias", "changed");
    for (const node of [1, 2]) expect(await lab.command(node, "status", "--json")).not.to.include("dcos_trace");
    await post("/v1/captures/result", started);
    await lab.agree([1, 2], 2);
    expect(count()).to.deep.equal(before);
  });

  it("refuses a user without write access", async () => {
    const body = { flow: { protocol: "tcp", source, sourcePort } };
    const refusal = await post("/v1/captures", body, ["setpriv", "--reuid", "65534"]);
    expect(JSON.stringify(refusal)).to.include("read-only access");
  });

  it("leaves no table after SIGKILL, and reports the peer as unreachable", async () => {
    const started = await start();
    expect(await lab.onHost(2, "nft", "list", "ruleset")).to.include("meta nftrace set 1");
    await lab.signal(2, "SIGKILL");
    expect(await lab.onHost(2, "nft", "list", "tables")).not.to.include("dcos_trace");
    const { evidence } = await post<CaptureResult>("/v1/captures/result", started);
    expect(evidence.nodes.map(({ gap }) => gap?.state)).to.deep.equal([undefined, "unreachable"]);
  });
});
