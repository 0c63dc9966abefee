import { expect } from "chai";
import {
  FIRST_NODE,
  type LifecycleCall,
  lifecycleCalls,
  RECORDED,
  type Release,
} from "../support/cnm-driver/docker-lifecycle.ts";
import { DockerNode, lines } from "../support/cnm-driver/docker-node.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import { REPLY_SECONDS } from "../support/wait.ts";

/** Node n1's half of the overlay. */
const KILLS_WITHIN = 40;
/** Approximate duration of one call. */
const CALL_SECONDS = 0.03;

const MAKE_NAMESPACE = "ip netns add box";
/** Reproduces how Docker sets up the link that Join returns. */
const MOVE_IN = `
  ip link set vconeeeeeeeeeee netns box name eth0
  ip -n box address add 9.0.0.254/25 dev eth0
  ip -n box address add fd01:b::ffff:ffff:ffff/81 dev eth0 nodad
  ip -n box link set eth0 up
  ip -n box route add default via 9.0.0.129
  ip -n box route add default via fd01:b::8000:0:1
`;
/** Reproduces how Docker releases the link when the container stops, between Leave and DeleteEndpoint. */
const MOVE_OUT = `
  ip -n box link set eth0 down
  ip -n box link set eth0 netns 1 name vconeeeeeeeeeee
  ip netns delete box
`;

/** Injects an agent fault before, during or after a call. */
type Disturb = (index: number, call: () => Promise<string>) => Promise<string>;

restAtFullLevel();

describePeer("an agent that is killed while serving Docker", { programs: ["curl", "ping"] }, () => {
  const random = seededRandom(SEED);
  let node: DockerNode;
  let undisturbed: string;

  before(async () => {
    node = await DockerNode.start();
    undisturbed = await live(20, (_index, call) => call());
    expect(undisturbed)
      .to.include("master d-dcos")
      .and.include("8080")
      .and.match(/true,true$/);
    await expectNothing("undisturbed");
  });
  after(() => node?.stop());

  /** Describes the container's kernel state, files and reachability. */
  async function container(): Promise<string> {
    const links = await node.machine.script(`
      ip -o -d link show vetheeeeeeeeeee | grep -oE 'mtu [0-9]+|master [^ ]+|hairpin o[nf]+|isolated o[nf]+|alias.*'
      ip -n box -o -d link show eth0 | grep -oE 'mtu [0-9]+|ether [^ ]+'
      # The canary's elements come and go in the same sets, so put each element on its own line.
      nft list ruleset | sed -E 's/elements = [{]//; s/(,| [}])$//; s/, /\\n/g' | grep -E 'comment "[^"]*docker' |
        sed -E 's/^\\s+//' | sort
      cat /var/lib/leases-n1/dcos.docker/9.0.0.254 | wc -l
      ls /var/lib/leases-n1/dcos.docker /var/lib/leases-n1/dcos.docker6 /var/lib/dcos-net/docker
    `);
    const reached = await Promise.all(["9.0.1.1", "fd01:b::1:0:0:1"].map((peer) => ping(peer)));
    return `${links}${reached.join()}`;
  }

  const ping = async (peer: string) =>
    (await node.machine.run(["ip", "netns", "exec", "box", "ping", "-c", "1", "-W", String(REPLY_SECONDS), peer]))
      .code === 0;

  /**
   * Replays the recorded lifecycle with `disturb` around every call. Returns the container's state before it left the
   * network.
   */
  async function live(release: Release, disturb: Disturb): Promise<string> {
    let seen = "";
    const early = release >= 28;
    // Allocation is round-robin. Reset it so that each replay gets the first address.
    await node.machine.script("rm -rf /var/lib/leases-n1/dcos.docker*");
    for (const [index, calls] of lifecycleCalls(FIRST_NODE, release).entries()) {
      const [method, , expected] = calls;
      if (method === "NetworkDriver.RevokeExternalConnectivity") seen = await container();
      if (method === "NetworkDriver.Join" && early) await node.machine.script(MAKE_NAMESPACE);
      const reply = await disturb(index, () => node.call(method, bodyOf(calls)));
      expect(JSON.parse(reply), method).to.deep.equal(expected);
      if (method === "NetworkDriver.Join") await node.machine.script(early ? MOVE_IN : MAKE_NAMESPACE + MOVE_IN);
      if (method === "NetworkDriver.Leave") await node.machine.script(MOVE_OUT);
    }
    return seen;
  }

  async function expectNothing(what: string): Promise<void> {
    expect(await node.leftovers(), what).to.deep.equal([]);
    expect(lines(await node.machine.script("ls /var/lib/dcos-net/docker")), what).to.deep.equal([]);
    expect((await node.machine.run(["ip", "link", "show", "d-dcos"])).code, what).to.equal(1);
  }

  for (const release of RECORDED) {
    it(`recovers from SIGKILL between any two calls from Docker ${release}`, async () => {
      const calls = lifecycleCalls(FIRST_NODE, release).length;
      // Each release covers half of the kill points.
      for (let kill = release === 20 ? 0 : 1; kill < calls; kill += 2) {
        const seen = await live(release, async (index, call) => {
          const reply = await call();
          if (index === kill) await restart();
          return reply;
        });
        const what = `killed after call ${kill} of ${calls}`;
        expect(seen, what).to.equal(undisturbed);
        await expectNothing(what);
      }
    });
  }

  it(`leaks nothing after ${KILLS_WITHIN} kills during calls that Docker retries`, async () => {
    let within = 0;
    const methods = lifecycleCalls(FIRST_NODE, 28).map(([method]) => method);
    for (let kills = 0; kills < KILLS_WITHIN;) {
      const seen = await live(28, async (index, call) => {
        // If the response is lost, the allocated address can only be reclaimed by age.
        if (methods[index] === "IpamDriver.RequestAddress" || random() < 0.5) return call();
        kills++;
        const pending = call();
        await Bun.sleep(random() * CALL_SECONDS * 1000);
        await restart();
        if ((await pending) === "") within++;
        return call();
      });
      expect(seen, `seed ${SEED}`).to.equal(undisturbed);
      await expectNothing(`seed ${SEED}`);
    }
    expect(within, "calls that were not answered").to.be.greaterThan(0);
  });

  async function restart(): Promise<void> {
    await node.killAgent();
    await node.startAgent();
  }
});

/** Returns the request body to send. Some calls have none. */
function bodyOf([, body]: LifecycleCall): object | string {
  return body ?? "";
}
