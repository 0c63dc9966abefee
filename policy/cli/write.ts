import { type ApiOptions, queryAgent } from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { show } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import type { ChangedPolicy, PolicyChangeBody, PolicyRequest } from "../api/policies.ts";
import { toDocument } from "../format.ts";
import type { SourcePolicy } from "./files.ts";
import { awaitEnforcement, cannotEnforce, formatEnforcement, formatNodeProblems, shouldEnforce } from "./nodes.ts";
import { formatEscapes, formatTestResults, formatWarnings, hasFailedTest, locateReview } from "./review.ts";

export interface WriteOptions extends ApiOptions {
  readonly dryRun?: boolean;
  readonly prune?: boolean;
  /** Seconds. */
  readonly force?: boolean;
  /** In milliseconds. */
  readonly wait: number;
}

const PAST_TENSE = { create: "created", update: "updated", remove: "removed" } as const;

export function requestChange(
  app: App,
  options: ApiOptions,
  sources: ReadonlyMap<string, SourcePolicy>,
  request: Partial<PolicyRequest>,
): Promise<PolicyChangeBody> {
  const apply = [...sources.values()].map(({ policy }) => toDocument(policy));
  return queryAgent(app, options, "/v1/policies", { ...request, apply }) as Promise<PolicyChangeBody>;
}

/** Applies and removes policies in one change, and waits for the nodes. */
export async function writePolicies(
  app: App,
  options: WriteOptions,
  sources: ReadonlyMap<string, SourcePolicy>,
  remove: string[],
): Promise<void> {
  const isJson = options.json === true;
  const send = (dryRun: boolean) =>
    requestChange(app, options, sources, {
      remove,
      prune: !!options.prune,
      dryRun,
      ...(options.force && { force: true }),
    });
  // A dry run returns all failed tests, whereas a rejected change names only the first.
  const preview = await send(true);
  const isRejected = hasFailedTest(preview) || preview.escapes?.some(({ policy }) => sources.has(policy)) === true;
  const applied = !options.dryRun && !isRejected;
  const body = applied ? await send(false) : preview;
  const review = locateReview(body, sources);
  const enforcement = await awaitEnforcement(app, options, applied ? options.wait : 0);
  // Such a node does not prevent the change, because the other nodes can still be protected.
  const unable = sources.size === 0 ? [] : enforcement.nodes.filter(cannotEnforce);
  const { changes, receipt } = body;
  const result = { applied, changes, ...review, ...enforcement, receipt };
  if (!isJson) for (const line of formatWarnings(review)) app.out.note(line);
  show(app.out, isJson, result, () => [
    ...(applied ? body.changes.map(formatChange) : []),
    ...(options.dryRun ? body.changes.flatMap(formatPreview) : []),
    ...formatTestResults(review),
    ...formatEscapes(review),
    ...(applied ? formatEnforcement(enforcement) : [...formatNodeProblems(unable), "nothing was changed"]),
  ]);
  const isLate = applied && options.wait > 0 && enforcement.nodes.some(shouldEnforce);
  if (isRejected || isLate || unable.length > 0 || review.escapes.length > 0) app.exitCode = EXIT.bad;
}

function formatChange({ name, action }: ChangedPolicy): string {
  return action === "none" ? `policy ${name} is unchanged` : `${PAST_TENSE[action]} policy ${name}`;
}

function formatPreview(change: ChangedPolicy): string[] {
  const { name, action, diff } = change;
  return action === "none"
    ? [formatChange(change)]
    : [`would ${action} policy ${name}`, ...diff.map((line) => `  ${line}`)];
}
