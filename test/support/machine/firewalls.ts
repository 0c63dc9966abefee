import { existsSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import type { Machine } from "./machine.ts";

/** The directory where scripts/install-beside installs firewalld and ufw, or records why it failed. */
const FIREWALLS = fileURLToPath(new URL("../../../.cache/firewalls", import.meta.url));
const SETUP = fileURLToPath(new URL("firewalls.sh", import.meta.url));

/** Returns the reason why firewalld and ufw are unavailable, or undefined if they are installed. */
export function firewallsMissing(): string | undefined {
  if (existsSync(FIREWALLS)) return undefined;
  const reason = `${FIREWALLS}-missing`;
  return existsSync(reason) ? readFileSync(reason, "utf8").trim() : "run scripts/install-beside";
}

/** Gives a machine firewalld, ufw and D-Bus. Neither firewall is enabled yet. */
export async function installFirewalls(machine: Machine): Promise<void> {
  await machine.must(listFirewallSetup());
}

/** Returns the command behind {@link installFirewalls}. It must run with a private /etc, /run and mount namespace. */
export function listFirewallSetup(): string[] {
  return ["bash", SETUP, FIREWALLS];
}
