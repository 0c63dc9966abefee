import type { Config, Settings } from "../../agent/config/config.ts";
import { isKnownDirectory } from "../../l7lb/agent/acme-settings.ts";

const DEFAULT_CA = "letsencrypt";

/** The options that select certificates. `acme` is false for `--no-acme`. */
export interface CertificateOptions {
  readonly acme?: string | false;
  readonly acmeCa?: string;
  readonly email?: string;
}

/**
 * Returns the settings that must change for the node to serve labeled containers. On a running load balancer, the
 * operator's ports and certificates stay as they are unless an option changes them.
 */
export function planSettings(
  { config, origins }: Pick<Settings, "config" | "origins">,
  options: CertificateOptions,
): Partial<Config> {
  const isNew = config.l7 === "off";
  const wasDeclined = config.l7_acme === "" && origins.l7_acme !== "default";
  const desired: Partial<Config> = {
    l7: "on",
    ...planAcme(config, options, isNew && !wasDeclined),
  };
  const changes = Object.entries(desired).filter(([key, value]) => config[key as keyof Config] !== value);
  // Storing the default makes `--no-acme` outlast `--off`.
  const isDeclined = options.acme === false && origins.l7_acme === "default";
  return { ...Object.fromEntries(changes), ...(isDeclined && { l7_acme: "" }) };
}

function planAcme(config: Config, { acme, acmeCa, email }: CertificateOptions, isImplied: boolean): Partial<Config> {
  if (acme === false) return { l7_acme: "" };
  if (!isImplied && (acme ?? acmeCa ?? email) === undefined) return {};
  const server = acme ?? (config.l7_acme || DEFAULT_CA);
  // The CA file of a private server would fail to verify a public one.
  const isNowPublic = server !== config.l7_acme && isKnownDirectory(server);
  return {
    l7_acme: server,
    l7_acme_names: config.l7_acme_names || "*",
    l7_acme_authorities: acmeCa ?? (isNowPublic ? "" : config.l7_acme_authorities),
    l7_acme_email: email ?? config.l7_acme_email,
  };
}
