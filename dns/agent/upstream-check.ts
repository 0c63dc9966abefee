import type { Config } from "../../agent/config/config.ts";
import type { SettingCheck, SettingChecks } from "../../agent/settings/checks.ts";
import type { Clock } from "../../lib/clock.ts";
import { asNetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import { formatEndpoint } from "../../lib/net/endpoint.ts";
import { TYPE } from "../codes.ts";
import type { Endpoint } from "../endpoint.ts";
import { systemNetwork, type UpstreamNetwork } from "../forward/network.ts";
import { writeQuestion } from "../forward/question.ts";
import { type ForwardZone, Routes, rejectSelfForwarding } from "../forward/route.ts";
import { validateResponse } from "../forward/validate.ts";
import type { Name } from "../name.ts";
import { parseDnsSettings } from "../settings.ts";

/** All attempts together must be shorter than the timeout of the `settings.check` call. */
const ATTEMPTS = 2;
const ATTEMPT_TIMEOUT_MS = 1500;
const MAX_PROBED_UPSTREAMS = 64;
const MAX_PROBLEMS_SHOWN = 3;

export interface ProbeContext {
  readonly network: UpstreamNetwork;
  readonly clock: Clock;
}

const UPSTREAMS: SettingCheck = {
  validate: (_, next) => validateUpstreams(next),
  findHostProblem: ({ clock, settings }, next) =>
    findUpstreamProblem({ network: systemNetwork, clock }, settings.config, next),
};

export const CHECKS: SettingChecks = { dns_upstreams: UPSTREAMS, dns_forward_zones: UPSTREAMS };

/** Throws a NetError `invalid` if the DNS server would reject the configured upstreams. */
export function validateUpstreams(config: Config): void {
  const zones = listZones(config);
  rejectSelfForwarding(zones, parseDnsSettings(config).listen);
  new Routes(zones);
}

/** Checks the upstreams in `next`, and queries each upstream that `current` does not have. */
export async function findUpstreamProblem(
  context: ProbeContext,
  current: Config,
  next: Config,
): Promise<string | undefined> {
  if (next.dns === "off") return undefined;
  try {
    validateUpstreams(next);
  } catch (error) {
    const { tried, reason } = asNetError(error);
    return `the DNS server cannot ${tried}: ${reason}`;
  }
  const known = listUpstreams(current);
  const added = [...listUpstreams(next)].filter(([text]) => !known.has(text)).slice(0, MAX_PROBED_UPSTREAMS);
  const probes = added.map(async ([text, { endpoint, zone }]) => {
    let failure: string | undefined;
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      failure = await probe(context, endpoint, zone);
      if (failure === undefined) return [];
    }
    return `the DNS upstream ${text} does not respond (${failure})`;
  });
  return formatList((await Promise.all(probes)).flat(), MAX_PROBLEMS_SHOWN) || undefined;
}

function listZones(config: Config): ForwardZone[] {
  const { upstreams = [], forwardZones } = parseDnsSettings(config);
  return [{ zone: "", upstreams }, ...forwardZones];
}

function listUpstreams(config: Config): Map<string, { readonly endpoint: Endpoint; readonly zone: Name }> {
  return new Map(
    listZones(config).flatMap(({ zone, upstreams }) =>
      upstreams.map((endpoint) => [formatEndpoint(endpoint), { endpoint, zone }] as const),
    ),
  );
}

/**
 * Returns the reason if no response arrives. An error response is enough, because a working resolver may refuse a query
 * for the zone itself. The response is discarded, so the query ID does not need to be unpredictable.
 */
function probe({ network, clock }: ProbeContext, endpoint: Endpoint, zone: Name): Promise<string | undefined> {
  const question = { name: zone, type: TYPE.SOA, dnssecOk: false, checkingDisabled: false };
  const sent = writeQuestion(question, { edns: false, mixedCase: false }, Math.random);
  return new Promise((resolve) => {
    const finish = (failure?: string): void => {
      cancelTimer();
      close();
      resolve(failure);
    };
    const cancelTimer = clock.schedule(ATTEMPT_TIMEOUT_MS, () => finish("the query timed out"));
    const close = network.udp(endpoint, sent.message, {
      message(bytes) {
        if (validateResponse(bytes, sent, true).verdict !== "unrelated") finish();
      },
      failed: finish,
    });
  });
}
