import * as v from "valibot";
import { validate } from "../../../lib/formats/schema.ts";
import { LISTENER_LIMITS } from "../../../lib/listeners/limits.ts";
import type { ProcessReport } from "../../process/channel.ts";

const [number, text] = [v.number(), v.string()];
const counters = v.record(text, number);

const UPSTREAM = v.object({
  upstream: text,
  health: text,
  latencyMs: v.optional(number),
  asked: number,
  answered: number,
  failures: counters,
  lastFailure: v.optional(text),
  rejectsAll: v.optional(text),
  forwardsTo: v.optional(v.array(text)),
  tcpFailure: v.optional(text),
});

const REPORT = v.object({
  listening: v.array(text),
  fastNames: number,
  fastBytes: number,
  fastAnswers: number,
  forwarding: v.object({
    zones: v.array(v.object({ zone: text, upstreams: v.array(UPSTREAM) })),
    cache: counters,
    flights: number,
    counters,
  }),
  times: v.array(
    v.object({
      zone: text,
      durations: v.object({ bounds: v.array(number), sum: number, cumulative: v.array(number) }),
      failures: number,
      failureAgeMs: v.optional(number),
    }),
  ),
  listeners: v.array(
    v.object({
      listener: v.picklist(Object.keys(LISTENER_LIMITS)),
      open: number,
      dropped: counters,
      overload: v.optional(v.object({ client: text })),
    }),
  ),
});

/** Throws if the DNS process's part of a report could break the agent's status or metrics. */
export function validateReport(report: ProcessReport | undefined): ProcessReport | undefined {
  if (report !== undefined)
    validate(REPORT, report, (problem) => new Error(`the DNS process's report is invalid: ${problem}`));
  return report;
}
