import type { EngineName } from "../../../cluster/allocation/open-store.ts";
import { Ensemble } from "../cluster/ensemble.ts";
import { REPLY_SECONDS, until } from "../wait.ts";
import type { ClusterLab } from "./cluster.ts";

/** Host N runs the ensemble's member N - 1, so a fault of the host affects both. */
export const MASTERS = [1, 2, 3] as const;

export interface Reply<T> {
  /** Undefined unless the request succeeded. */
  readonly body: T | undefined;
  readonly text: string;
}

/** Starts an ensemble on the first three hosts, moves the store there and makes these hosts the masters. */
export async function moveToEngine(lab: ClusterLab, engine: EngineName): Promise<Ensemble> {
  const places = MASTERS.map((host) => ({ address: `10.77.0.${host}`, netns: lab.path(host, "netns") }));
  const ensemble = await Ensemble.create(engine, places);
  lab.onClose(() => ensemble.remove());
  await lab.command(1, "store", "move", ensemble.url("/dcos-net"));
  for (const host of MASTERS.slice(1)) await lab.run(1, `node promote n${host}`);
  await lab.agree();
  return ensemble;
}

/** Returns the number of the only running master that leads. */
export async function findLeader(lab: ClusterLab): Promise<number> {
  let leaders: number[] = [];
  await until(async () => {
    const { nodes } = await lab.status();
    leaders = nodes.flatMap(({ name, agent, cluster }) =>
      agent.healthy && cluster?.leader?.leads ? Number(name.slice(1)) : [],
    );
    return leaders.length === 1;
  }, "one leader");
  return leaders[0] ?? 0;
}

/** Like {@link ClusterLab.api}, but also returns a failure. */
export async function tryPost<T>(lab: ClusterLab, host: number, path: string, request: object): Promise<Reply<T>> {
  const options = [
    "--silent",
    "--fail-with-body",
    "--max-time",
    String(REPLY_SECONDS),
    "--json",
    JSON.stringify(request),
  ];
  const child = lab.host(host).enter(() => Bun.spawn(["curl", ...options, `http://127.0.0.1:62080${path}`]));
  const text = await child.stdout.text();
  return { text, body: (await child.exited) === 0 ? JSON.parse(text) : undefined };
}
