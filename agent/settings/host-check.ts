import * as v from "valibot";
import { defineMethod } from "../../cluster/rpc/rpc.ts";
import { isKey, needsRestart } from "../config/schema.ts";
import { isSetLocally } from "../config/scope.ts";
import type { FeatureContext } from "../feature.ts";
import { type HostContext, loadSettingCheck } from "./checks.ts";

const checkRequest = v.object({ key: v.string(), value: v.union([v.string(), v.number()]) });
const checkResponse = v.object({
  effect: v.picklist(["live", "restart", "overridden"]),
  problem: v.optional(v.pipe(v.string(), v.maxLength(1000))),
});

/** Reports how a proposed cluster-wide value would affect a node. */
export const CHECK_SETTING = defineMethod({
  name: "settings.check",
  request: checkRequest,
  response: checkResponse,
  timeoutMs: 5000,
});

export async function checkOnHost(
  context: HostContext & Pick<FeatureContext, "features">,
  { key, value }: v.InferOutput<typeof checkRequest>,
): Promise<v.InferOutput<typeof checkResponse>> {
  const { config, local } = context.settings;
  const { schema } = local;
  if (!isKey(schema, key) || schema[key].scope === undefined || schema[key].accept(value) === undefined) {
    return { effect: "overridden", problem: "the node's release does not support the value" };
  }
  if (schema[key].scope === "cluster-default" && isSetLocally(local, key)) return { effect: "overridden" };
  if (config[key] === value) return { effect: "live" };
  const next = { ...config, [key]: value };
  return {
    effect: needsRestart(schema[key], config, next) ? "restart" : "live",
    problem: await (await loadSettingCheck(context.features, key)).findHostProblem?.(context, next),
  };
}
