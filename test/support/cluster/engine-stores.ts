import { createEtcdStore } from "../../../cluster/allocation/etcd-store.ts";
import { engineOf } from "../../../cluster/allocation/open-store.ts";
import type { Change, NodeRecord } from "../../../cluster/allocation/registry.ts";
import type { LeaderStore } from "../../../cluster/allocation/store.ts";
import { defaultAllocationRequest } from "../../../cluster/allocation/types.ts";
import { createZooKeeperStore } from "../../../cluster/allocation/zookeeper-store.ts";
import { parseZooKeeperUrl } from "../../../cluster/allocation/zookeeper-url.ts";
import { parseIp } from "../../../lib/address.ts";
import { parseEtcdUrl } from "../../../lib/clients/etcd-url.ts";
import { systemClock } from "../../../lib/clock.ts";
import { NetError } from "../../../lib/error.ts";
import { REPLY_MS } from "../wait.ts";

/** By default, the session is long enough that it does not expire on a busy machine. */
export function openEngineStore(url: string, name: string, sessionMs = REPLY_MS): LeaderStore {
  const options = { clock: systemClock, sessionMs, name };
  return engineOf(url) === "etcd"
    ? createEtcdStore({ ...options, url: parseEtcdUrl(url) })
    : createZooKeeperStore({ ...options, url: parseZooKeeperUrl(url) });
}

export function record(id: string, low: number): NodeRecord {
  const mac = `70:b3:d5:80:${(low >> 8).toString(16).padStart(2, "0")}:${(low & 255).toString(16).padStart(2, "0")}`;
  const address = parseIp(`10.0.${low >> 8}.${low & 255}`);
  const vtep = { ip: parseIp(`44.128.${low >> 8}.${low & 255}`), ip6: undefined, mac };
  const allocationRequest = defaultAllocationRequest("agent");
  return { id, address, address6: undefined, superseded: false, allocationRequest, vtep, subnets: new Map() };
}

export function put(id: string, low: number): Change {
  return { do: "put", record: record(id, low) };
}

export async function codeOf(promise: Promise<unknown>): Promise<string> {
  const outcome = await promise.then(
    () => "accepted",
    (error: unknown) => error,
  );
  return outcome instanceof NetError ? outcome.code : String(outcome);
}
