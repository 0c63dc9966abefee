import { writeFileSync } from "node:fs";
import type { Access } from "../../../agent/http/access.ts";
import { startApi } from "../../../agent/http/server.ts";
import type { ApiState } from "../../../agent/http/state.ts";
import { FEATURES } from "../../../cli/features.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import { L7_STATE } from "../../../l7lb/agent/state.ts";
import type { L7State } from "../../../l7lb/report.ts";
import { systemClock } from "../../../lib/clock.ts";
import { ANYONE, sampleState } from "../agent/api-state.ts";
import { type Outcome, runCommand } from "../agent/command-line.ts";

const SILENT = { debug() {}, info() {}, warn() {}, error() {} };

/** Returns an API state that uses the facts and pool definitions of `source`. */
export function createPoolState(source: ClusterSource, l7: () => L7State | undefined = () => undefined): ApiState {
  const { state } = sampleState();
  return {
    ...state,
    ...L7_STATE.provide(l7),
    self: { ...state.self, id: source.self.id },
    facts: () => source.facts.view.snapshot(),
    pools: () => source.pools.latest(),
    openChange: (request) => source.definition.changes.open(request),
    writePool: (...change) => source.pools.write(...change),
  };
}

export interface PoolApi {
  readonly url: string;
  /** Runs a `dcos-net pool` command against this API. */
  run(...args: string[]): Promise<Outcome>;
  /** Saves a definition in `directory`, and passes the file to a `dcos-net pool` command. */
  write(directory: string, command: string, definition: object, ...flags: string[]): Promise<Outcome>;
  stop(): Promise<void>;
}

export async function startPoolApi(state: ApiState, access: Access = ANYONE): Promise<PoolApi> {
  const options = { extensions: FEATURES, address: "127.0.0.1", port: 0, clock: systemClock, log: SILENT };
  const api = await startApi({ ...options, state, access });
  const run = (...args: string[]) => runCommand(["pool", ...args, "--api", `127.0.0.1:${api.port}`]);
  return {
    url: `http://127.0.0.1:${api.port}`,
    run,
    write(directory, command, definition, ...flags) {
      writeFileSync(`${directory}/pool.json`, JSON.stringify(definition));
      return run(command, `${directory}/pool.json`, ...flags);
    },
    stop: () => api.stop(),
  };
}

/** Returns a definition that forwards each port to one Marathon application. */
export function buildDefinition(name: string, ports: readonly number[], fields: object = {}, application = "shop") {
  const linkBackend = { defaultBackend: "main" };
  const frontends = ports.map((bindPort) => ({ bindAddress: "127.0.0.1", bindPort, protocol: "HTTP", linkBackend }));
  const services = [{ marathon: { serviceID: `/${application}` }, endpoint: { portName: "http" } }];
  return { name, ...fields, haproxy: { frontends, backends: [{ name: "main", protocol: "HTTP", services }] } };
}
