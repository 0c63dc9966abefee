import { createPrivateKey, type KeyObject, sign } from "node:crypto";
import * as v from "valibot";
import { formatBasicAuth, toAuthorizationHeader } from "../../inventory/adapters/mesos/login.ts";
import type { HttpResponse, HttpSend } from "../../lib/clients/http.ts";
import { readWhole } from "../../lib/clients/stream.ts";
import type { Clock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { validateJson } from "../../lib/formats/schema.ts";
import type { MarathonCredentials } from "../marathon-lb/marathon-api.ts";
import type { MarathonLogin } from "../marathon-lb/standalone-options.ts";

/** The lifetime of the signed login request. */
const REQUEST_LIFETIME_S = 300;
const TOKEN_LIFETIME_S = 3600;
const RENEW_BEFORE_S = 60;
const MAX_RESPONSE_BYTES = 64 << 10;
const ACCOUNT_REMEDY = "use a DC/OS service account secret: JSON with uid, private_key and login_endpoint";

const SECRET = v.object({ uid: v.string(), private_key: v.string(), login_endpoint: v.string() });

interface ServiceAccount {
  readonly uid: string;
  readonly key: KeyObject;
  readonly endpoint: string;
}

/** A login, or the value of an Authorization header. */
export type Secret = Pick<MarathonLogin, "basic" | "serviceAccount"> & { readonly header?: string | undefined };

export interface CredentialsOptions {
  /** Called for each request, so that credentials can rotate. */
  readonly readSecret: () => Secret;
  readonly remedy: string;
  readonly http: HttpSend;
  readonly clock: Pick<Clock, "now" | "monotonic">;
}

/** Returns credentials that log in to DC/OS if necessary and reuse the token until shortly before it expires. */
export function createCredentials({ readSecret, remedy, http, clock }: CredentialsOptions): MarathonCredentials {
  let session: { readonly secret: string; readonly header: string; readonly renewAt: number } | undefined;
  return {
    remedy,
    async authorization(signal) {
      const { basic, serviceAccount: secret, header } = readSecret();
      if (basic !== undefined) return formatBasicAuth(basic.user, basic.password);
      if (secret === undefined) return header;
      if (session?.secret === secret && clock.monotonic() < session.renewAt) return session.header;
      const renewAt = clock.monotonic() + 1000 * (TOKEN_LIFETIME_S - RENEW_BEFORE_S);
      const token = await logIn(parseServiceAccount(secret), http, Math.floor(clock.now() / 1000), signal);
      session = { secret, header: `token=${token}`, renewAt };
      return session.header;
    },
    discard() {
      session = undefined;
    },
  };
}

/** Parses `l7_marathon_credentials_file`. Throws a NetError `invalid`, which never quotes the content. */
export function parseCredentialsFile(content: string): Secret {
  const text = content.trim();
  if (text.startsWith("{") && text.includes('"private_key"')) return { serviceAccount: text };
  const isMesosFormat = /^(?:\{|Basic |Bearer |token=)|^(?:export\s+)?SERVICE_AUTH_TOKEN=/m.test(text);
  const header = isMesosFormat ? toAuthorizationHeader(text) : undefined;
  if (header !== undefined && /^(?:Basic |Bearer |token=)[!-~]+$/.test(header)) return { header };
  const [, user, password] = (isMesosFormat ? undefined : /^([^:\r\n]+):([^\r\n]*)$/.exec(text)) ?? [];
  if (user !== undefined && password !== undefined) return { basic: { user, password } };
  throw new NetError("invalid", {
    tried: "use the setting l7_marathon_credentials_file",
    reason: "the file has an unknown format",
    remedy: "write USER:PASSWORD, a DC/OS service account secret or token=TOKEN to the file",
  });
}

/** Throws a NetError `invalid`, which never quotes the secret. */
export function parseServiceAccount(secret: string): ServiceAccount {
  const toError = (reason: string): NetError =>
    new NetError("invalid", { tried: "use the DC/OS service account", reason, remedy: ACCOUNT_REMEDY });
  const { uid, private_key: pem, login_endpoint: endpoint } = validateJson(SECRET, secret, toError);
  const url = URL.parse(endpoint);
  if (url === null || !/^https?:$/.test(url.protocol) || url.password !== "")
    throw toError("login_endpoint is not an HTTP or HTTPS URL without a password");
  let key: KeyObject;
  try {
    key = createPrivateKey(pem);
  } catch {
    throw toError("private_key is not a PEM private key");
  }
  if (key.asymmetricKeyType !== "rsa") throw toError("private_key is not an RSA key");
  return { uid, key, endpoint };
}

/** Exchanges an RS256 JSON Web Token for an authentication token. Redirects are not followed. */
async function logIn(account: ServiceAccount, http: HttpSend, now: number, signal: AbortSignal): Promise<string> {
  const { uid, key, endpoint: url } = account;
  const encode = (part: object): string => Buffer.from(JSON.stringify(part)).toString("base64url");
  const claims = `${encode({ alg: "RS256", typ: "JWT" })}.${encode({ uid, exp: now + REQUEST_LIFETIME_S })}`;
  const signed = `${claims}.${sign("sha256", Buffer.from(claims), key).toString("base64url")}`;
  const body = JSON.stringify({ uid, token: signed, exp: now + TOKEN_LIFETIME_S });
  const response = await http({ method: "POST", url, headers: { "content-type": "application/json" }, body, signal });
  const token = await readToken(response);
  if (response.status === 200 && token !== undefined) return token;
  throw new NetError("permission", {
    tried: `log in to ${url} as ${uid}`,
    reason: response.status === 200 ? "the response has no token" : `status ${response.status}`,
    remedy: "check that the service account exists, that its key is current, and that this node's clock is correct",
  });
}

/** DC/OS returns the token both in the body and in a cookie. */
async function readToken({ body, header }: HttpResponse): Promise<string | undefined> {
  const text = new TextDecoder().decode(await readWhole(body, MAX_RESPONSE_BYTES));
  const cookie = /dcos-acs-auth-cookie=([\w.~+/=-]+)/.exec(header("set-cookie") ?? "");
  return (/"token"\s*:\s*"([\w.~+/=-]+)"/.exec(text) ?? cookie)?.[1];
}
