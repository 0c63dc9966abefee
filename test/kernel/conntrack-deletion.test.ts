import { expect } from "chai";
import { ClientSocket } from "../../kernel/sockets/client.ts";
import { formatIp, parseIp } from "../../lib/address.ts";
import { needsRoot } from "../support/needs-root.ts";
import { REPLY_MS } from "../support/wait.ts";
import { type FirewallNetwork, openFirewallNetwork } from "./firewall-network.ts";

const [OLD_BACKEND, NEW_BACKEND] = ["127.0.0.2", "127.0.0.3"];
/** The kernel derives an entry's ID from its memory, which it reuses only most of the time. */
const ROUNDS = 20;

describe("deleting the conntrack entries of a removed backend", () => {
  let network: FirewallNetwork;

  before(function () {
    needsRoot.call(this);
    network = openFirewallNetwork();
  });
  after(() => network?.close());

  it("spares a connection to another backend that reuses the client's port during the scan", async () => {
    const { host } = network;
    host.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
    using server = host.enter(() => Bun.listen({ hostname: "0.0.0.0", port: 0, socket: { data() {} } }));
    const select = (backend: string) =>
      host.nftables.run([
        "add chain ip balancer output { type nat hook output priority -100; }",
        "flush chain ip balancer output",
        `add rule ip balancer output ip daddr 127.0.0.9 dnat to ${backend}`,
      ]);
    host.nftables.run(["add table ip balancer"]);
    for (let sourcePort = 20_000; sourcePort < 20_000 + ROUNDS; sourcePort++) {
      const flow = { source: parseIp("127.0.0.1"), sourcePort, destination: parseIp("127.0.0.9"), port: server.port };
      const connect = () => host.enter(() => ClientSocket.dial("tcp", flow));
      select(OLD_BACKEND);
      const first = connect();
      expect(await first.waitForOutcome(REPLY_MS)).to.equal("connected");
      first.close();
      select(NEW_BACKEND);
      using reused = new DisposableStack();
      host.conntrack.delete(4, ({ replySource }) => {
        const isStale = formatIp(replySource) === OLD_BACKEND;
        if (isStale) reused.use(connect());
        return isStale;
      });
      const left = host.conntrack.list(4).filter((each) => each.sourcePort === sourcePort);
      expect(left.map(({ replySource }) => formatIp(replySource))).to.deep.equal([NEW_BACKEND]);
    }
  });
});
