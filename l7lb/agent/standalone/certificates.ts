import { existsSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { basename, resolve } from "node:path";
import type { Environment, Notice } from "./notice.ts";

/** The certificate store serves this file to clients that send no known hostname. */
const DEFAULT_NAME = "default";
/** HAPROXY_SSL_CERT and HAPROXY_SSL_CERT0 to HAPROXY_SSL_CERT100. */
const SUFFIXES = ["", ...Array(101).keys()];
export const CERTIFICATE_VARIABLES: readonly string[] = SUFFIXES.map((suffix) => `HAPROXY_SSL_CERT${suffix}`);

/** A certificate with its chain and key. Labels refer to it by `name`. A `path` can also be a directory. */
export type GivenCertificate = { readonly name: string } & ({ readonly path: string } | { readonly text: string });

/** Lists the certificates in marathon-lb's order: `--ssl-certs`, then the environment. The first is the default. */
export function listCertificates(sslCerts: string, env: Environment, notices: Notice[]): GivenCertificate[] {
  const texts = SUFFIXES.flatMap((suffix) => {
    // Like marathon-lb's container, treat a literal `\n` in an environment variable as a line break.
    const text = env[`HAPROXY_SSL_CERT${suffix}`]?.replaceAll("\\r", "").replaceAll("\\n", "\n");
    return text ? [{ name: `cert${suffix}.pem`, text }] : [];
  });
  const paths = new Set(sslCerts.split(",").flatMap((path) => (path.trim() === "" ? [] : resolve(path.trim()))));
  const usedNames = new Set(texts.map(({ name }) => name));
  const files = [...paths].map((path, index): GivenCertificate => {
    // marathon-lb's container writes the environment variables to these paths.
    const fromVariable = texts.find(({ name }) => path === `/etc/ssl/${name}`);
    if (fromVariable !== undefined) return fromVariable;
    const name = basename(path).replace(/(?:\.pem)?$/, ".pem");
    const isTaken = usedNames.has(name) || (index > 0 && name === `${DEFAULT_NAME}.pem`);
    if (isTaken) {
      const problem = `${path} is served, but labels cannot select it, because another certificate has the name ${name}`;
      notices.push({ name: "--ssl-certs", problem, remedy: "rename the file" });
    }
    usedNames.add(name);
    // The certificate store skips hidden files.
    return { name: isTaken || name.startsWith(".") ? `${index}-${name}` : name, path };
  });
  return [...new Set([...files, ...texts])];
}

/**
 * Replaces the contents of `directory` with the certificates, in the layout that the certificate store reads. Returns a
 * notice for each missing file.
 */
export function gatherCertificates(directory: string, certificates: readonly GivenCertificate[]): Notice[] {
  // Discard the certificates from the previous run, which may no longer be configured.
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  for (const certificate of certificates) {
    const target = `${directory}/${certificate.name}`;
    // Use a symlink, so that renewals take effect.
    if ("path" in certificate) symlinkSync(certificate.path, target);
    else writeFileSync(target, certificate.text, { mode: 0o600 });
  }
  const [first] = certificates;
  if (first !== undefined && first.name !== `${DEFAULT_NAME}.pem`) {
    const isDirectory = existsSync(`${directory}/${first.name}/`);
    symlinkSync(first.name, `${directory}/${DEFAULT_NAME}${isDirectory ? "" : ".pem"}`);
  }
  return certificates.flatMap((certificate) => {
    if (!("path" in certificate) || existsSync(certificate.path)) return [];
    const remedy = "correct the path, or create the file, which is then loaded automatically";
    return [{ name: "--ssl-certs", problem: `${certificate.path} does not exist`, remedy }];
  });
}
