import type { CertificateFailure } from "../../facts/kinds/certificate.ts";
import type { FailureCause } from "./errors.ts";

const REMEDIES: Readonly<Record<FailureCause, (name: string) => string>> = {
  "binding-required": () =>
    "enter your CA's external account binding: `dcos-net config set l7_acme_eab_key_id ID l7_acme_eab_key_file FILE`",
  account: () => "check your account at the CA, l7_acme_eab_key_id and l7_acme_eab_key_file, and restart the agent",
  contact: () => "correct the address: `dcos-net config set l7_acme_email ADDRESS`",
  unreachable: () => "check l7_acme, and that this node can resolve and reach the ACME server over HTTPS",
  untrusted: () =>
    "name the CA certificates that verify the ACME server: `dcos-net config set l7_acme_authorities FILE`",
  node: () => "resolve the reported error on this node",
  unavailable: () => "wait for the CA to recover, and check its status page",
  "rate-limit": () =>
    "wait for the CA's rate limit to reset; if you have many hostnames in one domain, install a wildcard certificate",
  dns: (name) => `make sure that public DNS resolves ${name} to the load balancers`,
  caa: (name) => `allow this CA in the CAA records of ${name} and its parent domains`,
  challenge: (name) =>
    `make sure that http://${name} reaches the load balancers on port 80 from the internet, and that their own firewalls allow the port`,
  name: (name) => `the CA does not issue certificates for ${name}; install your own, or correct l7_acme_names`,
  other: () => "check the CA's error message, and that l7_acme is the CA's directory URL",
};

/** These failures depend on one node's settings or network, so another node may succeed. */
const LOCAL_CAUSES: ReadonlySet<string> = new Set<FailureCause>([
  "binding-required",
  "account",
  "contact",
  "unreachable",
  "untrusted",
  "node",
]);

/** Returns the suggested fix for a failed order. */
export function suggestRemedy(name: string, failure: CertificateFailure): string {
  const next = `${new Date(failure.until).toISOString().slice(0, 16).replace("T", " ")} UTC`;
  const cause = readCause(failure);
  const manual = cause === "rate-limit" ? "" : `; to retry now, run \`dcos-net certificate renew ${name}\``;
  return `${REMEDIES[cause](name)}; the agent retries automatically at ${next}${manual}`;
}

export function isLocalFailure(failure: CertificateFailure): boolean {
  return LOCAL_CAUSES.has(readCause(failure));
}

/** Returns true if the CA could not fetch the challenge response, which a node can check without the CA. */
export function isValidationFailure(failure: CertificateFailure): boolean {
  return ["dns", "challenge"].includes(readCause(failure));
}

/** The cause is absent in some stored facts, and a peer may publish an unknown one. */
function readCause({ cause = "other" }: CertificateFailure): FailureCause {
  return Object.hasOwn(REMEDIES, cause) ? (cause as FailureCause) : "other";
}
