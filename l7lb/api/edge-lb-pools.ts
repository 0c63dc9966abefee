import { restrictPools } from "../../agent/http/private-pools.ts";
import type { RouteRequest, RouteResponse } from "../../agent/http/route.ts";
import { ok, withWarnings } from "../../agent/http/route-builders.ts";
import { NetError } from "../../lib/error.ts";
import { readField } from "../../lib/formats/shape.ts";
import { isV1Definition, withDefaults } from "../edge-lb/defaults.ts";
import { listPoolNodes } from "./pool-nodes.ts";
import { compileListeners } from "./pool-plan.ts";
import { getDefinition, readPoolConfig } from "./pool-status.ts";
import { listDocumentEntries, type WriteState, writePool } from "./pools.ts";

// The handlers of Edge-LB's pool routes.

export function readOne(state: WriteState, { name, caller }: RouteRequest): PoolFormats {
  return buildContainer(restrictPools(state, caller), name);
}

export function readAll(state: WriteState, { caller }: RouteRequest, format: keyof PoolFormats): object[] {
  const visible = restrictPools(state, caller);
  return listDocumentEntries(visible).map(({ name }) => buildContainer(visible, name)[format]);
}

export function readConfig(state: WriteState, { name, caller }: RouteRequest): RouteResponse {
  return { status: 200, body: readPoolConfig(state, name, caller) };
}

export function update(state: WriteState, { name, body }: RouteRequest): Promise<RouteResponse> {
  getDefinition(state, name, "update");
  if (readField(body, "name") === name) return write(state, "update", body);
  throw new NetError("invalid", {
    tried: `update pool ${name}`,
    reason: "the name in the definition differs from the name in the path",
    remedy: "use the same name in both",
  });
}

export async function remove(state: WriteState, name: string): Promise<RouteResponse> {
  getDefinition(state, name, "delete");
  await writePool(state, { action: "delete", name });
  return { status: 204, body: "" };
}

/** Edge-LB's response is the pool itself, so the warnings are returned in a header. */
export async function write(state: WriteState, action: "create" | "update", pool: unknown): Promise<RouteResponse> {
  const { name, warnings } = await writePool(state, { action, pool });
  return withWarnings(ok(buildContainer(state, name).pool), warnings);
}

/** A pool in Edge-LB's two formats: by itself, and in a container that identifies its version. */
interface PoolFormats {
  readonly pool: object;
  readonly container: object;
}

function buildContainer(state: Pick<WriteState, "pools">, name: string): PoolFormats {
  const definition: object = JSON.parse(getDefinition(state, name).document);
  const isV1 = isV1Definition(definition);
  const pool = isV1 ? definition : withDefaults(definition);
  const namespace = readField(definition, "namespace");
  return { pool, container: { apiVersion: isV1 ? "V1" : "V2", name, namespace, [isV1 ? "v1" : "v2"]: pool } };
}

export function buildMetadata(state: WriteState, name: string): object {
  const stored = getDefinition(state, name);
  const nodes = listPoolNodes(state.facts(), name, stored);
  const { frontends, management } = compileListeners(stored.document);
  const listEndpoints = (port: number, isOpen: (ports: readonly number[]) => boolean): object[] => {
    const addresses = nodes.filter(({ ports }) => isOpen(ports)).map(({ address }) => address);
    return addresses.length === 0 ? [] : [{ port, private: addresses, public: [] }];
  };
  return {
    name,
    frontends: frontends.map(({ name: frontend, port }) => ({
      name: frontend,
      endpoints: listEndpoints(port, (ports) => ports.includes(port)),
    })),
    // Nodes publish only their frontend ports.
    stats: management.flatMap(({ port }) => listEndpoints(port, (ports) => ports.length > 0)),
    aws: { elbs: [] },
  };
}
