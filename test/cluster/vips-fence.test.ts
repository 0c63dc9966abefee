import { expect } from "chai";
import { runIn } from "../support/kernel/namespace-shell.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { expectProblems } from "../support/lab/small-disk.ts";
import { restAtFullLevel } from "../support/level.ts";
import { retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

/** The last release that covered only the addresses that names had used. */
const GATEWAY = "10.77.0.250";
const REAL_HOST = "11.200.0.1";
const PORT = 5353;
const UNUSED = Array.from({ length: 2000 }, (_, n) => `11.${n & 127}.${n >> 7}.1`);

restAtFullLevel();

describeLab("the virtual IP pool under required encryption, behind a default route", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  /** The destinations of the datagrams that have reached the underlay. */
  const captured = new Set<string>();
  let ended: string;

  const listFence = () => lab.shell(1, "ip route show table 62173");

  async function openSocket(kernel: typeof lab.underlay, hostname: string, port: number, data: DataHandler) {
    return lab.keep(await kernel.enter(() => Bun.udpSocket({ hostname, port, socket: { data, error() {} } })));
  }
  type DataHandler = (socket: Bun.udp.Socket<"buffer">, data: Buffer, port: number, address: string) => void;

  /** Sends one datagram to each address, and returns those that left the node before a last one to the gateway. */
  async function findLeaks(addresses: readonly string[]): Promise<string[]> {
    captured.clear();
    const send = (address: string) => `echo -n ${address} 2>/dev/null >/dev/udp/${address}/${PORT} || true`;
    await lab.shell(1, [...addresses, GATEWAY].map(send).join("\n"));
    await until(() => captured.delete(GATEWAY), "the last datagram");
    return [...captured];
  }

  before(async () => {
    await lab.upAndAgree(1);
    await runIn(lab.underlay, `ip address add ${GATEWAY}/24 dev underlay; ip route add local 11.0.0.0/8 dev lo`);
    await lab.shell(1, `ip route replace default via ${GATEWAY}`);
  });

  beforeEach(async () => {
    await openSocket(lab.underlay, "0.0.0.0", PORT, (_, data) => void captured.add(data.toString()));
    await openSocket(
      lab.underlay,
      REAL_HOST,
      PORT + 1,
      (socket, data, port, from) => void socket.send(data, port, from),
    );
  });

  it("hides a real host in the pool that has no route", async () => {
    const ports = [{ container: PORT, protocol: "udp", vips: [`/brief:${PORT}`] }];
    lab.setTask(1, "brief", { addresses: ["10.9.9.9"], ports });
    ended = await retry(async () => {
      const answer = await lab.onHost(1, "dig", "+short", "@198.51.100.1", "brief.lab.l4lb.thisdcos.directory");
      expect(answer).to.match(/^11\./);
      return answer.trim();
    });
    lab.setTask(1, "brief");
    const replies: Buffer[] = [];
    const client = await openSocket(lab.host(1), "0.0.0.0", 0, (_, data) => void replies.push(data));
    client.send("request", PORT + 1, REAL_HOST);
    await until(() => replies.length > 0, "the real host's reply");
    await lab.run(1, "encryption set required");
    await retry(async () => expect(await listFence()).to.include("11.0.0.0/9"));
    expect(await findLeaks([ended, REAL_HOST])).to.deep.equal([]);
  });

  it("lets only the real host's packets reach the underlay once it has a route, also without any nftables rule", async () => {
    await lab.shell(1, `ip route add 11.200.0.0/16 via ${GATEWAY}`);
    await retry(async () => expect(await findLeaks([ended, ...UNUSED, REAL_HOST])).to.deep.equal([REAL_HOST]));
    await expectProblems(lab, 1);
    await lab.signal(1, "SIGTERM");
    await lab.shell(1, "nft flush ruleset");
    expect(await findLeaks([ended, ...UNUSED, REAL_HOST])).to.deep.equal([REAL_HOST]);
  });
});
