import { readdirSync } from "node:fs";
import type { Output } from "../agent/cli/output.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { NetError, tryOr } from "../lib/error.ts";
import type { Files } from "../lib/storage/files.ts";
import { readText } from "../lib/storage/text-file.ts";
import { type LabLayout, labLayout, type NodeLayout, nodeLayout } from "./layout.ts";
import { MAX_STEP_MS } from "./limit.ts";
import type { LabNode } from "./topology.ts";

/** Dependencies shared by all lab operations. */
export interface LabContext {
  /** The parent directory of all labs. */
  readonly root: string;
  readonly kernel: Kernel;
  readonly files: Files;
  readonly out: Output;
  /** The program that runs as agents and plugins: the executable, or the script that runs the source. */
  readonly executable: string;
}

/** The lab's topology, saved once startup completes. */
export interface LabRecord {
  readonly version: 1;
  readonly name: string;
  readonly nodes: readonly LabNode[];
}

export interface Lab {
  readonly layout: LabLayout;
  readonly record: LabRecord;
  readonly nodes: readonly NodeLayout[];
}

/** Returns the sorted names of all labs, including partially created labs. */
export function listLabNames(root: string): string[] {
  return tryOr(() => readdirSync(root).sort(), []);
}

/** Opens a lab. Throws `not-found` with a list of existing labs, or `unavailable` if its startup is incomplete. */
export function openLab(root: string, name: string): Lab {
  const layout = labLayout(root, name);
  const present = listLabNames(root);
  if (!present.includes(name)) {
    throw new NetError("not-found", {
      tried: `find lab ${name}`,
      reason: present.length === 0 ? "no lab is up" : `no such lab (existing labs: ${present.join(", ")})`,
      remedy: `start the lab with \`dcos-net lab up --lab ${name}\``,
    });
  }
  const record = readRecord(layout);
  if (record === undefined) {
    throw new NetError("unavailable", {
      tried: `use lab ${name}`,
      reason: "the lab did not finish starting",
      remedy: `remove it with \`dcos-net lab down --lab ${name}\``,
    });
  }
  return { layout, record, nodes: record.nodes.map((node) => nodeLayout(layout, node.name)) };
}

function readRecord(layout: LabLayout): LabRecord | undefined {
  return tryOr(() => JSON.parse(readText(layout.record) ?? "") as LabRecord, undefined);
}

/** Finds a host by number (`2`) or name (`n2`). Throws `not-found`. */
export function findLabNode(lab: Lab, name: string): NodeLayout {
  const node = lab.nodes.find((candidate) => candidate.name === name || candidate.name === `n${name}`);
  if (node !== undefined) return node;
  const names = lab.nodes.map((candidate) => candidate.name).join(", ");
  const remedy = "select a host with --node";
  throw new NetError("not-found", {
    tried: `find host ${name} of lab ${lab.layout.name}`,
    reason: `no such host (hosts: ${names})`,
    remedy,
  });
}

/** Runs `action` in the network namespace at `path`. Throws a NetError `not-found` if the namespace does not exist. */
export async function inNamespace<T>(
  kernel: Kernel,
  path: string,
  action: (kernel: Kernel) => T | Promise<T>,
): Promise<T> {
  using netns = kernel.openNetns(path);
  if (netns === undefined) {
    throw new NetError("not-found", {
      tried: `enter the network namespace ${path}`,
      reason: "the namespace does not exist, or the lab runs in another mount namespace",
      remedy:
        "run the command where you started the lab; if it fails there too, run `dcos-net lab down` and start again",
    });
  }
  using inside = kernel.within(netns);
  return await action(inside);
}

/** Runs `action` while no other command changes the lab. */
export async function withLabLock<T>({ files }: LabContext, layout: LabLayout, action: () => Promise<T>): Promise<T> {
  const lock = files.lock(layout.lock, MAX_STEP_MS);
  try {
    return await action();
  } finally {
    lock.release();
  }
}
