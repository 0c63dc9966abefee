import * as v from "valibot";
import { validateBody } from "../../../agent/http/body.ts";
import { listOverlayRanges } from "../../../cluster/allocation/network-ranges.ts";
import { type ChangeSource, nodeName, requireSynced } from "../../../cluster/change-support.ts";
import { listBindings } from "../../../cluster/definition/bindings.ts";
import { bindingKind, frameworkNames } from "../../../cluster/definition/kinds/binding.ts";
import { LIMIT } from "../../../facts/limit.ts";
import type { FactView } from "../../../facts/view.ts";
import { ReservedAddresses } from "../../../l4lb/reserved.ts";
import { contains, formatIp, hostPrefix, tryParsePrefix } from "../../../lib/address.ts";
import { NetError } from "../../../lib/error.ts";
import { strictObject } from "../../../lib/formats/schema.ts";
import type { Log } from "../../../lib/log.ts";
import { Bindings } from "../../../lib/net/bindings.ts";
import type { BindingChange } from "../api/bindings.ts";
import { formatLosses, type Loss, listLosses, requireTransfer } from "../losses.ts";
import { parseTarget } from "../target.ts";

/** Each literal virtual IP and each wildcard route is compared with the bindings one by one. */
const MAX_BINDINGS = 4096;
const EXAMPLE = '{"action": "add", "set" or "remove", "target": "shop.example.com", "frameworks": ["sales"]}';

const target = v.pipe(v.string(), v.maxLength(LIMIT.text));
const force = v.optional(v.boolean(), false);
const bindingRequest = v.variant("action", [
  strictObject({ action: v.picklist(["add", "set"]), target, frameworks: frameworkNames, force }),
  strictObject({ action: v.literal("remove"), target, frameworks: v.optional(frameworkNames), force }),
]);
type BindingRequest = v.InferOutput<typeof bindingRequest>;

/** Changes the groups of a binding, and waits until the reachable nodes have stored the change. */
export async function changeBinding(
  source: ChangeSource & { readonly facts: { readonly view: Pick<FactView, "ownership"> } },
  { log, httpPort, isStatic }: { readonly log: Log; readonly httpPort: number; readonly isStatic: boolean },
  body: unknown,
): Promise<BindingChange> {
  const { definition } = source;
  const request = validateBody(bindingRequest, body, "change a binding", EXAMPLE);
  const key = parseTarget(request.target);
  const tried = `${request.action} the binding of ${key}`;
  requireSynced(source, tried);
  const change = definition.changes.open({ tried, force: request.force });
  await change.admit();
  if (request.action !== "remove") {
    rejectReserved(source, key, tried);
    rejectFrameworkList(source, request.frameworks, tried);
  }
  let before: readonly string[] = [];
  let frameworks: string[] = [];
  let losses: readonly Loss[] = [];
  await change.store("binding", () => {
    before = definition.get(bindingKind, key)?.frameworks ?? [];
    frameworks = applyRequest(before, request, tried);
    if (before.length === 0 && definition.list(bindingKind).size >= MAX_BINDINGS) {
      const remedy = "remove unused bindings, or combine them into subnets and wildcards";
      throw new NetError("exhausted", { tried, reason: `the cluster has ${MAX_BINDINGS} bindings`, remedy });
    }
    const binding = { target: key, frameworks };
    const others = listBindings(definition.list(bindingKind)).filter((each) => each.target !== key);
    const next = new Bindings(frameworks.length === 0 ? others : [...others, binding]);
    losses = listLosses(source.facts.view.ownership, next, httpPort);
    if (!request.force) requireTransfer(losses, binding, tried);
    if (frameworks.length === 0) definition.delete(bindingKind, key);
    else definition.put(bindingKind, key, { frameworks });
    return [key];
  });
  log.info("binding changed", { target: key, frameworks });
  const receipt = await change.confirm();
  const stored = new Set(receipt.storedOn);
  const { nodes } = source.facts.view.snapshot();
  const missing = [...nodes.keys()]
    .flatMap((id) => (id === source.self.id || stored.has(id) ? [] : nodeName(source, id)))
    .sort();
  const paths = listBindings(definition.list(bindingKind)).filter((each) => each.target.startsWith(`${key}/`));
  return {
    target: key,
    frameworks,
    before,
    losses: formatLosses(losses),
    paths,
    pendingOn: isStatic ? [] : missing,
    unsupportedOn: isStatic ? missing : [],
    receipt,
  };
}

/** Rejects an address that no label can use, because its binding would have no effect. */
function rejectReserved(source: ChangeSource, target: string, tried: string): void {
  const range = tryParsePrefix(target);
  if (range === undefined) return;
  const ranges = listOverlayRanges(source);
  const isInOverlay = ranges.some(({ prefix }) => prefix.length <= range.length && contains(prefix, range.ip));
  if (!isInOverlay && range.length !== hostPrefix(range.ip).length) return;
  const nodes = [...source.facts.view.snapshot().nodes.values()].map(({ fact }) => fact);
  const owner = new ReservedAddresses(nodes, ranges).findOwner(range.ip);
  if (owner === undefined) return;
  const reason = `${formatIp(range.ip)} is ${owner}, so no label can use it`;
  throw new NetError("invalid", { tried, reason, remedy: "bind an unused address" });
}

/** A mistyped list would lock out all of its groups. A name with a comma is accepted if a task has it. */
function rejectFrameworkList({ facts }: ChangeSource, names: readonly string[], tried: string): void {
  const isUsed = (name: string) =>
    facts.view
      .snapshot()
      .inventory.registrations.values()
      .some(({ body }) => body.framework.name === name);
  const list = names.find((name) => name.includes(",") && !isUsed(name));
  if (list === undefined) return;
  const reason = `no task has the group ${JSON.stringify(list)}`;
  throw new NetError("invalid", { tried, reason, remedy: "separate group names with spaces, not commas" });
}

function applyRequest(before: readonly string[], request: BindingRequest, tried: string): string[] {
  if (request.action === "add") return [...new Set([...before, ...request.frameworks])].sort();
  if (request.action !== "remove") return [...new Set(request.frameworks)].sort();
  const removed = request.frameworks ?? before;
  const unknown = removed.find((name) => !before.includes(name));
  if (before.length > 0 && unknown === undefined) return before.filter((name) => !removed.includes(name));
  const reason =
    before.length === 0 ? "the binding does not exist" : `the binding has no group ${JSON.stringify(unknown)}`;
  throw new NetError("not-found", { tried, reason, remedy: "see `dcos-net binding ls`" });
}
