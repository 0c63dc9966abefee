import { unlessForwardedTls } from "./config-forwarding.ts";
import { type Directive, directive, word } from "./directive.ts";
import { type Forwarding, type HaproxyEnvironment, mapFile } from "./environment.ts";
import type { Frontend, HttpOptions, Pool } from "./pool.ts";
import { findHttpsFrontend } from "./routes.ts";

// Keeps the clients of a backend on HTTPS. The shared HTTP port sets `txn.certified` if the hostname has a certificate,
// and `txn.https_port` to the port in a redirect. The hostnames are in a map, so a new certificate needs no reload.

const HTTP_PORT = 80;
const HTTPS_PORT = 443;
const NO_CERTIFICATE = "install a certificate for this hostname, or wait for its ACME order, and use HTTPS";
const NO_TLS = "use the HTTPS port, or enable TLS on this port with the label SSL_CERT";

/** Renders the rules of the shared HTTP port, or nothing if no backend needs them. */
export function renderHttpsLookups(
  { by, tls, port }: Frontend,
  { backends, frontends }: Pool,
  hostname: Directive,
  environment: HaproxyEnvironment,
): Directive[] {
  if (by !== "routes" || tls !== undefined || !backends.values().some(({ http }) => http?.isRedirectExact)) return [];
  const map = directive`map(${word(mapFile(environment, "certified"))})`;
  // An application can run its own ACME client, and a CA follows no redirect to an unusual port.
  const isChallenge = directive`{ path_beg /.well-known/acme-challenge/ }`;
  const https = findHttpsFrontend(frontends)?.port ?? HTTPS_PORT;
  // A client that reaches an unusual HTTP port without naming it has passed a port forwarding, as it will for HTTPS.
  const isDirect = port === HTTP_PORT ? directive`` : directive` if { req.hdr(host) -m end :${port} }`;
  return [
    directive`  http-request set-var(txn.certified) ${hostname},${map} unless ${isChallenge}`,
    directive`  http-request set-var(txn.certified) ${hostname},field(2,.,0),concat(.),${map} unless { var(txn.certified) -m found } || ${isChallenge}`,
    ...(https === HTTPS_PORT ? [] : [directive`  http-request set-var(txn.https_port) str(:${https})${isDirect}`]),
  ];
}

/** Renders a backend's first rules, which redirect or refuse plaintext requests. */
export function renderPlaintextRules(http: HttpOptions, forwarding: Forwarding | undefined): Directive[] {
  const isPlaintext = directive`!{ ssl_fc }${unlessForwardedTls(forwarding)}`;
  const refuse = (remedy: string, condition: Directive): Directive => {
    const text = `This service needs a password, which it does not request over plain HTTP: ${remedy}. To allow plain HTTP, set the label REDIRECT_TO_HTTPS to false.`;
    return directive`  http-request deny content-type text/plain string ${word(text)} if ${condition}`;
  };
  const refusals = [refuse(NO_CERTIFICATE, directive`{ fe_name http } ${isPlaintext}`), refuse(NO_TLS, isPlaintext)];
  return [...renderRedirects(http, isPlaintext), ...(http.hidesLogin === true ? refusals : [])];
}

function renderRedirects({ redirectToHttps, isRedirectExact }: HttpOptions, isPlaintext: Directive): Directive[] {
  if (!redirectToHttps) return [];
  const scope =
    redirectToHttps === true ? directive`{ fe_name http application }` : directive`{ var(txn.certified) -m found }`;
  const port = isRedirectExact ? directive`%[var(txn.https_port)]` : directive``;
  const redirect = (code: number): Directive =>
    directive`  http-request redirect location https://%[req.hdr(host),host_only]${port}%[pathq] code ${code} if ${scope} ${isPlaintext}`;
  // After status 301, clients repeat a POST as a GET. Some old clients do not follow status 308.
  return isRedirectExact ? [directive`${redirect(308)} !METH_GET`, redirect(301)] : [redirect(301)];
}
