import * as v from "valibot";
import { readNetwork, readRecord } from "../../allocation/stored.ts";
import type { RecordKind } from "../record.ts";

/** A node's tunnel endpoint and subnets. Key: the node ID. */
export interface AllocationValue {
  /** The epoch of the last change. */
  readonly epoch: number;
  /** The node's record, in the format of the allocation store. */
  readonly node: object;
  /** Set once an operator has forgotten the node. */
  readonly released?: true | undefined;
}

/** The configuration that the latest leader published. Key: {@link ACTIVE_NETWORK_KEY}. */
export interface ActiveNetworkValue {
  readonly epoch: number;
  readonly leader: string;
  /** The overlay configuration, in the format of the allocation store. */
  readonly network: object;
  readonly tunnel: { readonly vni: number; readonly port: number };
  /** Absent if the leader has a file store, and in some saved records. */
  readonly engine?: "etcd" | "ZooKeeper" | undefined;
}

export const ACTIVE_NETWORK_KEY = "active";

const integer = (max: number) => v.pipe(v.number(), v.safeInteger(), v.minValue(1), v.maxValue(max));
const epoch = integer(Number.MAX_SAFE_INTEGER);

function readableBy(read: (value: unknown) => unknown): v.GenericSchema<object> {
  return v.custom<object>((value) => {
    try {
      read(value);
      return true;
    } catch {
      return false;
    }
  }, "does not have the format of the allocation store");
}

export const allocationKind: RecordKind<AllocationValue> = {
  name: "allocation",
  schema: v.object({ epoch, node: readableBy(readRecord), released: v.optional(v.literal(true)) }),
  rank: (value) => [value.epoch],
};

export const activeNetworkKind: RecordKind<ActiveNetworkValue> = {
  name: "allocation-network",
  schema: v.object({
    epoch,
    leader: v.string(),
    network: readableBy(readNetwork),
    tunnel: v.object({ vni: integer(0xff_ff_ff), port: integer(0xff_ff) }),
    engine: v.optional(v.fallback(v.optional(v.picklist(["etcd", "ZooKeeper"])), undefined)),
  }),
  rank: (value) => [value.epoch],
};
