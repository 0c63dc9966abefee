import { resolve } from "node:path";
import { type Command, InvalidArgumentError, Option } from "commander";
import { parseDuration } from "../../agent/cli/arguments.ts";
import type { App } from "../../agent/feature.ts";
import type { PublishOptions } from "../publish/run.ts";

const DETAILS = `
Label a container with HAPROXY_0_VHOST=app.example.com, and point that name at
this node. It leads to the container's lowest exposed port. HAProxy must be
installed. Exits 1 if a hostname is not served, gets no certificate in time, or
is blocked by the host's firewall.

Certificates come from Let's Encrypt unless you pass --acme or --no-acme. By
running this command, you agree to the CA's terms of service. If the load
balancer is already on, only the options change its certificate settings.`;

export function addPublish(program: Command, app: App): void {
  program
    .command("publish")
    .description("serve labeled containers over HTTP and HTTPS on this node")
    .option("--email <address>", "contact address for the CA", parseEmail)
    .option("--acme <server>", "CA: letsencrypt, staging or an ACME directory URL", requireValue)
    .option("--acme-ca <file>", "CA certificates (PEM) that verify a private ACME server", (path) =>
      resolve(requireValue(path)),
    )
    .option("--no-acme", "serve only the certificates that you install")
    .addOption(new Option("--off", "stop the load balancer on this node").conflicts(["email", "acme", "acmeCa"]))
    .option("--timeout <duration>", "maximum wait for routes and certificates (default: 2m)", parseDuration)
    .option("--dry-run", "show the settings and hostnames without changing anything")
    .option("--json", "print JSON")
    .addHelpText("after", DETAILS)
    .action(async (options: PublishOptions) => {
      // The other commands would start more slowly if they loaded the layer 7 modules.
      const { publish, withdraw } = await import("../publish/run.ts");
      await (options.off ? withdraw : publish)(app, options);
    });
}

function parseEmail(text: string): string {
  if (/^[^\s@,]+@[^\s@,]+\.[^\s@,]+$/.test(text)) return text;
  throw new InvalidArgumentError("expected an address such as admin@example.com");
}

/** An unset shell variable must not select the default CA. */
function requireValue(text: string): string {
  if (text.trim() !== "") return text;
  throw new InvalidArgumentError("the value is empty");
}
