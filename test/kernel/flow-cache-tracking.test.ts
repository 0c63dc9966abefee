import type { Socket, TCPSocketListener } from "bun";
import { expect } from "chai";
import { onForwardingChange } from "../../kernel/changes.ts";
import { TCP_FLAG } from "../../kernel/conntrack/entry.ts";
import type { Tuple } from "../../kernel/conntrack/linux.ts";
import { type ConntrackEntries, openConntrackEntries } from "../../kernel/packet-path/conntrack/entries.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { parseIp, parsePrefix } from "../../lib/address.ts";
import { findObstacle, type Tracked, Tracking } from "../../overlay/flow-cache/tracking.ts";
import { WatchFile } from "../../overlay/flow-cache/watch-file.ts";
import { fakeClock } from "../support/fake-clock.ts";
import { needsRoot } from "../support/needs-root.ts";
import { retry } from "../support/wait.ts";
import { type FirewallNetwork, openFirewallNetwork } from "./firewall-network.ts";

const FAMILIES = [
  { ip: "ip", client: "10.77.0.5", vip: "11.0.0.1", server: "192.0.2.2", subnet: "10.77.0.0/24", via: "192.0.2.1" },
  { ip: "ip6", client: "fd77::5", vip: "fd11::1", server: "2001:db8::2", subnet: "fd77::/64", via: "2001:db8::1" },
] as const;
const DAY_S = 86_400;
/** Far more than the window that conntrack has seen before. */
const STALE_BYTES = 4 << 20;
/** Always fits into a socket's send buffer. */
const CHUNK_BYTES = 8192;

type Client = Socket<{ onData: (bytes: number) => void }>;

for (const { ip, client, vip, server: backend, subnet, via } of FAMILIES) {
  describe(`conntrack entries of the flow cache (${ip})`, () => {
    let network: FirewallNetwork;
    let entries: ConntrackEntries;
    let tracking: Tracking;
    let server: TCPSocketListener;
    const sockets: Client[] = [];

    const nft = (...commands: string[]) => network.host.nftables.run(commands);
    const openFile = () => new WatchFile(linuxFiles, `${network.directory}/released`);
    const read = (tuple: Tuple) => entries.get(tuple) ?? expect.fail("no conntrack entry");
    const open = async (): Promise<{ socket: Client; tuple: Tuple }> => {
      const socket = await network.web.enter(() =>
        Bun.connect<Client["data"]>({
          hostname: vip,
          port: 80,
          data: { onData: () => undefined },
          socket: { data: ({ data }, { length }) => data.onData(length) },
        }),
      );
      sockets.push(socket);
      await echo(socket, 1);
      const [source, destination, sourcePort] = [parseIp(client), parseIp(vip), socket.localPort];
      return { socket, tuple: { protocol: 6, source, destination, sourcePort, destinationPort: 80 } };
    };
    const prepare = (tuple: Tuple): Tracked => tracking.prepare(read(tuple)) ?? expect.fail("the entry has ended");
    /** Hides the packets from conntrack and translates them statelessly, as the cache does. */
    const bypass = async (action: () => Promise<unknown>): Promise<void> => {
      nft(
        `add rule inet host raw ${ip} daddr ${vip} notrack ${ip} daddr set ${backend}`,
        `add rule inet host raw ${ip} saddr ${backend} tcp sport 80 notrack ${ip} saddr set ${vip}`,
      );
      await action().finally(() => nft("flush chain inet host raw"));
    };
    /** Sets the flags that remain if the bypass starts while data is in flight. */
    const makeStale = async (socket: Client, tuple: Tuple): Promise<void> => {
      await bypass(() => echo(socket, STALE_BYTES));
      entries.update(tuple, { tcpFlags: { set: TCP_FLAG.unacknowledged | TCP_FLAG.maxAckSet, clear: 0 } });
      await echo(socket, 1);
      expect(read(tuple).timeoutSeconds).to.be.at.most(300);
    };

    before(function () {
      needsRoot.call(this);
      network = openFirewallNetwork();
      network.outside.apply([{ do: "route.add", route: { dst: parsePrefix(subnet), gateway: parseIp(via) } }]);
      nft(`table inet host {
        chain raw { type filter hook prerouting priority -300; }
        chain nat { type nat hook prerouting priority -100; ${ip} daddr ${vip} dnat ${ip} to ${backend}; }
        chain forward { type filter hook forward priority 0; ct state invalid drop; }
      }`);
      server = network.outside.enter(() =>
        Bun.listen({ hostname: backend, port: 80, socket: { data: (socket, data) => void socket.write(data) } }),
      );
      entries = openConntrackEntries((action) => network.host.enter(action));
      const sysctl = (path: string) => network.host.sysctl(path);
      tracking = new Tracking({
        entries,
        sysctl,
        file: openFile(),
        clock: fakeClock(),
        onError: (error) => expect.fail(String(error)),
      });
    });

    after(async () => {
      for (const socket of sockets) socket.terminate();
      server?.stop(true);
      await tracking?.stop();
      network?.close();
    });

    it("finds a translated entry by either tuple, and sets the liberal flag on that entry only", async () => {
      const [first, second] = [await open(), await open()];
      const entry = read(first.tuple);
      expect([findObstacle(entry), read(entry.reply).original]).to.deep.equal([undefined, first.tuple]);
      prepare(first.tuple);
      const liberal = (tuple: Tuple) => read(tuple).tcp?.flags.map((flags) => (flags & TCP_FLAG.liberal) !== 0);
      expect([liberal(first.tuple), liberal(second.tuple)].flat()).to.deep.equal([true, true, false, false]);
    });

    it("keeps the established timeout after the release, also after further packets", async () => {
      const { socket, tuple } = await open();
      const tracked = prepare(tuple);
      await makeStale(socket, tuple);
      tracking.release(tracked);
      expect(read(tuple).timeoutSeconds).to.be.greaterThan(4 * DAY_S);
      entries.update(tuple, { timeoutSeconds: 1000 });
      await echo(socket, 1000);
      expect(read(tuple).timeoutSeconds).to.be.greaterThan(4 * DAY_S);
    });

    it("passes a connection with a restored timeout to the next run, and ignores damaged lines", async () => {
      const { socket, tuple } = await open();
      const tracked = prepare(tuple);
      await makeStale(socket, tuple);
      tracking.release(tracked);
      await tracking.stop();
      linuxFiles.append(`${network.directory}/released`, "junk\n10.0.0.1 1 ::1 2,10.0.0.1 1 ::1 2\n10.0");
      entries.update(tuple, { timeoutSeconds: 250 });
      Array.from(tracking.resume());
      expect(read(tuple).timeoutSeconds).to.be.greaterThan(4 * DAY_S);
      expect([...openFile().load()].at(-1)).to.deep.equal({ original: tuple, reply: tracked.reply });
    });

    it("closes a released entry on an RST, and leaves it alone then", async () => {
      const { socket, tuple } = await open();
      const tracked = prepare(tuple);
      network.host.setSysctl("net/netfilter/nf_conntrack_tcp_timeout_close", "200");
      await makeStale(socket, tuple);
      tracking.release(tracked);
      socket.terminate();
      await retry(() => expect(read(tuple).tcp?.state).to.equal("close"));
      expect(tracking.maintain(tracked)).to.equal("closed");
      expect(read(tuple).timeoutSeconds).to.be.at.most(200);
    });

    it("shortens the timeout after an unseen RST, until a packet shows that the RST was spurious", async () => {
      const { socket, tuple } = await open();
      const tracked = prepare(tuple);
      await makeStale(socket, tuple);
      await bypass(async () => {
        tracking.releaseEnded(tracked, true);
        expect(read(tuple).timeoutSeconds).to.be.at.most(200);
      });
      await echo(socket, 1);
      expect(read(tuple).timeoutSeconds).to.be.greaterThan(4 * DAY_S);
    });

    it("neither creates an entry nor changes one that it has not prepared", async () => {
      const { tuple } = await open();
      const missing = { ...tuple, destinationPort: 81 };
      expect([entries.update(missing, { timeoutSeconds: 1000 }), entries.get(missing)]).to.deep.equal([
        false,
        undefined,
      ]);
      const { original, reply } = read(tuple);
      expect(tracking.maintain({ original, reply, restoredAt: undefined })).to.equal("changed");
    });

    it("reports changes of rules, routes and tracked connections, but not its own updates", async () => {
      const { tuple } = await open();
      const countChanges = (action: () => unknown): number => {
        let count = 0;
        const cancel = onForwardingChange(() => count++);
        action();
        cancel();
        return count;
      };
      const actions = [
        () => prepare(tuple),
        () => nft("add chain inet host other"),
        () => network.host.apply([{ do: "route.add", route: { dst: parsePrefix("10.9.0.0/24"), dev: "out" } }]),
        () => network.host.conntrack.delete(tuple.source.family, ({ sourcePort }) => sourcePort === tuple.sourcePort),
      ];
      expect(actions.map(countChanges)).to.deep.equal([0, 1, 1, 1]);
    });
  });
}

/** Sends `bytes` bytes and waits for their echo. */
async function echo(socket: Client, bytes: number): Promise<void> {
  for (let sent = 0; sent < bytes; sent += CHUNK_BYTES) {
    let missing = Math.min(CHUNK_BYTES, bytes - sent);
    await new Promise<void>((resolve) => {
      socket.data.onData = (length) => {
        missing -= length;
        if (missing === 0) resolve();
      };
      socket.write(new Uint8Array(missing));
    });
  }
}
