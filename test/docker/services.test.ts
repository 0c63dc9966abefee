import { expect } from "chai";
import type { TraceOutput } from "../../diagnosis/trace/output.ts";
import type { TrafficReport } from "../../diagnosis/traffic/report.ts";
import type { ChangedDrains } from "../../services/drains/api/drains.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { byLevel, itAtFullLevel } from "../support/level.ts";
import { describeComposePrograms } from "../support/machine/compose-host.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import { DockerWorld } from "../support/services/docker.ts";
import { type Deployment, Model, type Request, type Step } from "../support/services/model.ts";
import { retry } from "../support/wait.ts";

const STEPS = byLevel(4, 12);
/** The two other engines of the full level repeat only a few seeds. */
const FULL_RUNS = Number(process.env["SERVICE_RUNS"] ?? 20);
const FEW_RUNS = 2;

describeComposePrograms("services of several projects", (program, engine) => {
  let world: DockerWorld;
  before(async () => {
    world = await DockerWorld.start(program, engine);
  });
  afterEach(() => world?.clear());
  after(() => world?.stop());

  async function verify(model: Model): Promise<void> {
    const groups = model.listRequests();
    const [first = [], second] = await world.send(groups.flat());
    expect(second, "the answers on the second node").to.deep.equal(first);
    for (const requests of groups) model.check(requests, first.splice(0, requests.length));
  }

  /** While the nodes catch up with a step, requests can fail, but they never bypass a password or reach a one-off. */
  async function take(step: Step, model: Model, known: readonly Deployment[]): Promise<void> {
    const requests = model.listRequests().flatMap((each) => each.filter(({ to }) => to !== "name"));
    const outputs = await world.sendDuring(requests, async () => {
      await world.apply(step);
      await retry(() => verify(model));
    });
    for (const [index, request] of requests.entries()) {
      const admits = ({ route }: Deployment) =>
        request.to !== "host" ||
        (route?.host === request.host && [undefined, request.password].includes(route.password));
      const reached = outputs.flatMap((answers) => answers[index] ?? []).map((answer) => answer.split(" ")[0]);
      const allowed = ["timeout", ...known.filter(admits).map(({ id }) => id)];
      expect(allowed, `the receivers of ${JSON.stringify(request)} during the step`).to.include.members(reached);
    }
  }

  const runs = byLevel(1, engine.release >= 28 && engine.firewall === "iptables" ? FULL_RUNS : FEW_RUNS);
  for (let run = 0; run < runs; run++) {
    it(`reach only ready replicas of each owner, under their rules, and reach them all (SEED=${SEED + run})`, async () => {
      const random = seededRandom(SEED + run);
      const model = new Model({ random, runtimes: ["compose", "run"], nodes: 2, run, canWait: false });
      const [steps, known] = [[] as Step[], new Set<Deployment>()];
      try {
        while (steps.length < STEPS) {
          steps.push(model.next());
          for (const each of model.running) known.add(each);
          await take(steps.at(-1) as Step, model, [...known]);
        }
      } catch (cause) {
        const history = steps.map((step) => JSON.stringify(step)).join("\n");
        throw new Error(`${(cause as Error).message}\n${history}`, { cause });
      }
    });
  }

  itAtFullLevel(
    "are one object in `trace`, `traffic` and `drain`, although their containers have one name",
    async () => {
      const [host, [a]] = ["store.example", world.hosts];
      const root: Request = { to: "host", host, path: "/", password: undefined };
      const deploy = (project: string, service: string, node: number, hasPlainName: boolean) => {
        const place = { runtime: "compose", project, service, node, replicas: 1, hasPlainName } as const;
        return world.apply({
          do: "deploy",
          old: undefined,
          next: { ...place, id: project, route: { host, path: "/", password: undefined } },
        });
      };
      const expectReceivers = (count: number) =>
        retry(async () =>
          expect((await world.send([root])).flat().map(({ length }) => length)).to.deep.equal([count, count]),
        );
      const query = async <T>(command: string): Promise<T> => JSON.parse(await a.must(`dcos-net ${command} --json`));
      const trace = async (word: string, kind: string) =>
        (await query<TraceOutput>(`trace ${word}`)).hops.flatMap(({ hop, text }) => (hop === kind ? text : []));
      await deploy("store", "app", 0, true);
      await deploy("store", "app", 1, false);
      await expectReceivers(2);
      await deploy("trial", "app", 1, true);
      await retry(async () => {
        expect(await trace("app.store:80", "connect")).to.have.length(2);
        for (const word of ["app.trial:80", `l7 http://${host}/`])
          expect((await trace(word, "claim")).join()).to.match(/^app.trial is refused: .* belongs to app.store/);
      });
      await retry(async () => {
        const { pairs } = await query<TrafficReport>("traffic --service app --direction in");
        // The last minutes also have the services of the earlier tests.
        const servers = new Set(pairs.map(({ server }) => server.name).filter((name) => /store|trial/.test(name)));
        expect([...servers]).to.have.members(["app.store", "app.trial"]);
      });
      expect((await query<ChangedDrains>("drain task app.store --force --wait")).drains).to.have.length(2);
      await expectReceivers(0);
      await a.must("dcos-net drain task app.store --off");
      await expectReceivers(2);
      await a.must(`dcos-net binding set ${host} trial`);
      expect((await trace("app.store:80", "claim")).join()).to.include('is bound to group "trial"');
      await a.must(`dcos-net binding rm ${host}`);
    },
  );

  itAtFullLevel("fail `publish` for a second claim, and follow the printed remedies", async () => {
    const [host, remedies] = ["copy.example", Remedies.on(world.hosts[0])];
    const deploy = (project: string, path: string, node: number) => {
      const place = { runtime: "compose", project, service: "web", node, replicas: 1, hasPlainName: false } as const;
      const next = { ...place, id: project, route: { host, path, password: undefined }, vip: "copy" };
      return world.apply({ do: "deploy", old: undefined, next });
    };
    const expectReceiver = (request: Request, project: string) =>
      retry(async () =>
        expect((await world.send([request])).flat(2).join()).to.match(RegExp(`^(${project} \\w+,?){2}$`)),
      );
    const root: Request = { to: "host", host, path: "/", password: undefined };
    await deploy("live", "/", 0);
    await expectReceiver(root, "live");
    await deploy("copy", "/api", 1);
    await remedies.apply("name-taken", "dcos-net binding set");
    await expectReceiver({ to: "vip", name: "copy.docker" }, "copy");
    await remedies.apply("label-shared", "dcos-net binding add", { "GROUP...": "live copy" });
    await world.hosts[0].must(`dcos-net binding rm ${host}`);
    await deploy("copy", "/", 1);
    const transfer = await remedies.command("claim-refused", "dcos-net binding set");
    const { code, stdout, stderr } = await world.hosts[0].type("dcos-net publish --no-acme");
    expect([code, (stdout + stderr).includes(transfer)], stdout + stderr).to.deep.equal([1, true]);
    await expectReceiver(root, "live");
    await remedies.run("claim-refused", "dcos-net binding set");
    await expectReceiver(root, "copy");
  });
});
