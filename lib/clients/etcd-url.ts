import { NetError } from "../error.ts";
import { type EnsembleUrl, parseEnsembleUrl } from "./ensemble-url.ts";
import type { TlsOptions } from "./http.ts";

export interface EtcdUrl extends EnsembleUrl {
  /** Undefined for plain HTTP. */
  readonly tls: TlsOptions | undefined;
}

const TRIED = "use the etcd URL";
const REMEDY = "use a URL such as etcd://10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379/dcos-net?ca=/etc/etcd/ca.pem";
const PARAMETERS = ["ca", "cert", "key"];
/** Excludes `@`, which `redactPasswords` would take for the end of a password. */
const FILE_PATH = /^\/[\w.+/-]+$/;

/**
 * Parses `etcd://[user:password@]host[:port],…/path[?ca=FILE[&cert=FILE&key=FILE]]`. `ca` turns on TLS, and
 * `ca=system` trusts the system's CAs. The credentials are percent-decoded.
 * Throws a NetError `invalid` whose message omits the password.
 */
export function parseEtcdUrl(text: string): EtcdUrl {
  if (/^etcd:\/\/[^/]*\/[^@]*@/.test(text.trim())) throw urlError("write a slash in the credentials as %2F");
  // A password may contain a question mark.
  const [, base = text, query] = /^(etcd:\/\/(?:.*@)?[^?@]*)\?([^@]*)$/.exec(text.trim()) ?? [];
  const url = parseEnsembleUrl(base, {
    scheme: "etcd",
    tried: TRIED,
    remedy: REMEDY,
    segment: /^[\w.-]+$/,
    host: /^(?:[A-Za-z0-9](?:[A-Za-z0-9.-]*[A-Za-z0-9])?|\[[0-9A-Fa-f:.]+\])$/,
  });
  if (!url.servers.every((server) => URL.canParse(`http://${server}`))) throw urlError("a server's address is invalid");
  return {
    ...url,
    credentials: url.credentials && decodeCredentials(url.credentials),
    tls: query === undefined ? undefined : parseTls(query),
  };
}

function decodeCredentials(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    throw urlError("write a percent sign in the credentials as %25");
  }
}

function parseTls(query: string): TlsOptions {
  const values = new Map<string, string>();
  for (const parameter of query.split("&")) {
    const [, name = "", value = ""] = /^(\w+)=(.*)$/.exec(parameter) ?? [];
    if (!PARAMETERS.includes(name)) throw urlError("the only parameters are ca=FILE, cert=FILE and key=FILE");
    if (values.has(name)) throw urlError(`the parameter ${name} is repeated`);
    if (!FILE_PATH.test(value) && parameter !== "ca=system")
      throw urlError(`the parameter ${name} must be an absolute path of letters, digits, '_', '.', '+' and '-'`);
    values.set(name, value);
  }
  const [caFile, certFile, keyFile] = PARAMETERS.map((name) => values.get(name));
  if (caFile === undefined) throw urlError("TLS needs the parameter ca=FILE or ca=system");
  if ((certFile === undefined) !== (keyFile === undefined)) throw urlError("the parameters cert and key go together");
  return { ...(caFile !== "system" && { caFile }), ...(certFile && keyFile && { certFile, keyFile }) };
}

function urlError(reason: string): NetError {
  return new NetError("invalid", { tried: TRIED, reason, remedy: REMEDY });
}
