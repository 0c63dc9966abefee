import type { App } from "../../agent/feature.ts";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import { parseSeeds } from "../../cluster/membership/seeds.ts";
import { parseEndpoint } from "../../gossip/endpoint.ts";
import { asNetError, type NetError } from "../../lib/error.ts";
import { hasClusterSecret, requestOffer, resolveJoinTarget } from "./contact.ts";
import { alreadyMemberError, type ExistingSetup } from "./existing.ts";
import { listNodes } from "./nodes.ts";
import { checkTcp } from "./reach.ts";

/** Time for gossip to reconnect to a member whose port is open, for example after that member restarted. */
const RECONNECT_TIMEOUT_MS = 20_000;
const POLL_MS = 500;

/**
 * Compares this host's secret with the secret of the node at `seed`, and returns the ID of that node. Returns undefined
 * if the node is down or no longer accepts the token. Throws a NetError if the secrets differ.
 */
export async function verifyByToken(
  app: App,
  { host: { config } }: ExistingSetup,
  seed: string,
  token: string,
): Promise<string | undefined> {
  const result = await requestOffer(app, config, seed, token).catch(asNetError);
  if (result instanceof Error) {
    app.out.note(`the token was not checked or used: ${result.reason ?? result.message}`);
    return undefined;
  }
  if (hasClusterSecret(app.files, config.cluster_secret_file, result.offer)) return result.offer.node;
  const remedy =
    "if this host missed a secret rotation, start its agent to fetch the new secret; if the host was removed or is changing clusters, run `dcos-net leave` first";
  throw alreadyMemberError("join", `${seed} has a different cluster secret`, remedy);
}

/**
 * Checks without a token that `seed` belongs to this host's cluster, and returns the node's ID if the ID is known. A
 * known node passes the check even if it is down. If a node accepts connections but never becomes a live member, it
 * belongs to another cluster, and this function throws a NetError.
 */
export async function verifyByMembership(
  app: App,
  { host: { config }, record: { through } }: ExistingSetup,
  seed: string,
): Promise<string | undefined> {
  const endpoints = await resolveJoinTarget(app, config, seed).catch((error: unknown) => {
    if (asNetError(error).code !== "unavailable") throw error;
    return [];
  });
  const addresses = endpoints.map((endpoint) => parseEndpoint(endpoint).host);
  const originalId = through?.seed === seed ? through.node : undefined;
  const isTarget = (node: NodeEntry): boolean =>
    node.id === originalId || node.addresses.some((address) => addresses.includes(address));
  const isConfigured = parseSeeds(config.join, config.gossip_port).some((each) => [seed, ...endpoints].includes(each));
  const ports = { gossip: config.gossip_port, vxlan: config.vxlan_port };
  const deadline = performance.now() + RECONNECT_TIMEOUT_MS;
  do {
    const matches = (await listNodes(config))?.filter(isTarget);
    const live = matches?.find(({ status }) => status === "alive");
    if (live !== undefined) return live.id;
    const knownId = matches?.[0]?.id ?? originalId;
    if (knownId === undefined && !isConfigured) throw notAMemberError(seed);
    const probes = await Promise.allSettled(endpoints.map((endpoint) => checkTcp(app.kernel, endpoint, ports)));
    if (matches === undefined || probes.every(({ status }) => status === "rejected")) {
      app.out.note(`${seed} is a known node of this cluster, but its current membership could not be confirmed`);
      return knownId;
    }
    await Bun.sleep(POLL_MS);
  } while (performance.now() < deadline);
  throw notAMemberError(seed);
}

function notAMemberError(seed: string): NetError {
  const remedy = "check `dcos-net node ls`; to join another cluster, run `dcos-net leave` first";
  return alreadyMemberError("join", `${seed} is not a live node of that cluster`, remedy);
}
