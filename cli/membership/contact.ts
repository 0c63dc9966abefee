import { hostname } from "node:os";
import type { Config } from "../../agent/config/config.ts";
import type { App } from "../../agent/feature.ts";
import { lookUpHost } from "../../agent/host/host-lookup.ts";
import { requestJoin } from "../../cluster/join/client.ts";
import type { JoinRequest, JoinResponse } from "../../cluster/join/protocol.ts";
import { secretFingerprint } from "../../cluster/join/response.ts";
import { deriveTokenKey } from "../../cluster/join/token.ts";
import { readSavedId } from "../../cluster/membership/identity.ts";
import { lookUpSourceAddress } from "../../cluster/membership/own-address.ts";
import { PROTOCOL } from "../../cluster/membership/protocol.ts";
import { isNamedSeed, parseSeeds } from "../../cluster/membership/seeds.ts";
import { readSecret } from "../../cluster/trust/secret.ts";
import { formatEndpoint, parseEndpoint } from "../../gossip/endpoint.ts";
import { listCapabilities } from "../../history/previous-release/peers.ts";
import { equalIp, parseIp } from "../../lib/address.ts";
import { asNetError, NetError } from "../../lib/error.ts";
import { replaceDurably } from "../../lib/storage/durable.ts";
import type { Files } from "../../lib/storage/files.ts";
import { VERSION } from "../../lib/version.ts";
import { FEATURES } from "../features.ts";
import { checkTcp } from "./reach.ts";
import { parseSharedSettings } from "./shared-settings.ts";

const REQUEST_TIMEOUT_MS = 15_000;

/** A member that has accepted a trial request. */
export interface Contact {
  readonly config: Config;
  readonly endpoint: string;
  readonly token: string;
  /** The address that this host will advertise. */
  readonly address: string;
  readonly offer: JoinResponse;
}

/** Parses the argument of `join` into `host:port`. */
export function parseJoinTarget(text: string, port: number): string {
  const [seed, ...others] = parseSeeds(text, port);
  if (seed !== undefined && others.length === 0) return seed;
  const remedy = "use the address that `dcos-net init` printed";
  throw new NetError("invalid", { tried: "join", reason: "expected exactly one node address", remedy });
}

/**
 * Resolves a seed, which is the `host:port` of the node to join through, and returns each `address:port`. Throws a
 * NetError if the seed does not resolve or is this host.
 */
export async function resolveJoinTarget({ kernel }: App, config: Config, seed: string): Promise<string[]> {
  const { host, port } = parseEndpoint(seed);
  const addresses = isNamedSeed(seed) ? await lookUpHost({ config, features: FEATURES }, host) : [host];
  const local = kernel.addresses();
  const remote = addresses.filter((text) => !local.some(({ address }) => equalIp(address.ip, parseIp(text))));
  if (remote.length > 0) return remote.map((address) => formatEndpoint(address, port));
  throw new NetError("invalid", {
    tried: `join through ${host}`,
    reason: "the address belongs to this host",
    remedy: "run the command on the new host, or create a cluster on this host with `dcos-net init`",
  });
}

/**
 * Sends a trial request to each address of a seed until a node accepts the request. A trial request does not consume
 * the token.
 */
export async function requestOffer(app: App, config: Config, seed: string, token: string): Promise<Contact> {
  const errors: NetError[] = [];
  for (const endpoint of await resolveJoinTarget(app, config, seed)) {
    try {
      await checkTcp(app.kernel, endpoint, { gossip: parseEndpoint(endpoint).port, vxlan: config.vxlan_port });
      const source = await lookUpSourceAddress(parseEndpoint(endpoint).host);
      const contact = { config, endpoint, token, address: config.advertise_address || (source ?? "0.0.0.0") };
      return { ...contact, offer: await sendRequest(app.files, contact, { trial: true }) };
    } catch (error) {
      errors.push(asNetError(error));
    }
  }
  // Prefer a connection error to a rejected token, so that `--wait` retries. An address that did not respond may belong
  // to the node that issued the token.
  throw errors.find(({ code }) => code !== "permission") ?? errors[0];
}

/**
 * Returns the base64 cluster secret. The request carries a saved attempt ID, so a repeated request counts as a single
 * use of the token.
 */
export async function requestSecret({ files }: App, contact: Contact): Promise<string> {
  const path = attemptPath(contact.config);
  if (files.stat(path) === undefined) await replaceDurably(files, path, crypto.randomUUID());
  return (await sendRequest(files, contact, { trial: false })).secret;
}

/** Makes the member send `nonce` to this host's address. */
export async function requestCallback({ files }: App, contact: Contact, nonce: string): Promise<void> {
  await sendRequest(files, contact, { trial: true, callback: nonce });
}

/**
 * Deletes the attempt ID that lets {@link requestSecret} be repeated without another use of the token. Call this
 * function once the secret is saved.
 */
export function endAttempt(files: Files, config: Config): void {
  files.remove(attemptPath(config));
}

function attemptPath({ state_dir }: Config): string {
  return `${state_dir}/join-attempt`;
}

function sendRequest(
  files: Files,
  { config, endpoint, token, address }: Omit<Contact, "offer">,
  fields: Pick<JoinRequest, "trial" | "callback">,
) {
  const id = readSavedId(files, config.state_dir);
  const attempt = files.read(attemptPath(config));
  const request = {
    release: VERSION,
    name: config.node || hostname(),
    ...(id !== undefined && { id }),
    ...(attempt && { attempt: new TextDecoder().decode(attempt) }),
    protocol: PROTOCOL,
    ...listCapabilities(),
    address,
    ...fields,
  };
  const randomBytes = (count: number): Uint8Array => crypto.getRandomValues(new Uint8Array(count));
  return requestJoin({ endpoint, key: deriveTokenKey(token), request, randomBytes, limitMs: REQUEST_TIMEOUT_MS });
}

/** Returns true if the file at `path` contains the secret of the cluster that made the offer. */
export function hasClusterSecret(files: Files, path: string, offer: JoinResponse): boolean {
  const secret = readSecret(files, path);
  try {
    const identity = parseSharedSettings(offer).cluster_identity;
    return [true, false].some((isLiteral) => secretFingerprint(secret, identity, isLiteral) === offer.fingerprint);
  } catch (error) {
    // The file is too short to be a cluster secret.
    if (error instanceof NetError && error.code === "invalid") return false;
    throw error;
  }
}
