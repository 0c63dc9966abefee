import { hostname } from "node:os";
import type { Command } from "commander";
import { type ApiOptions, queryAgent, resolveApiAddress, withApi } from "../../agent/cli/api-option.ts";
import { show } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import { formatHost } from "../../lib/net/endpoint.ts";
import { splitWords } from "../../lib/text/words.ts";

/** The ways to reach the web UI. */
interface PageAddresses {
  /** The URL on this host. The field name is part of the API. */
  readonly here: string;
  /** An SSH command that makes the same URL work on another host. */
  readonly ssh: string;
  /** One proxy URL per entry in `api_names`. */
  readonly proxied: readonly string[];
}

export function addUi(program: Command, app: App): void {
  withApi(program.command("ui"))
    .description("print the address of this node's web UI")
    .action(async (options: ApiOptions) => {
      const { address, port } = resolveApiAddress(app, options);
      // Fail if the agent is not running, because the agent serves the UI.
      await queryAgent(app, options, "/v1/version");
      const { api_names: names } = app.settings().config;
      const host = formatHost(address);
      const addresses: PageAddresses = {
        here: `http://${host}:${port}/ui/`,
        ssh: `ssh -N -L ${port}:${host}:${port} root@${hostname()}`,
        proxied: splitWords(names).map((name) => `https://${name}/net/ui/`),
      };
      show(app.out, options.json === true, addresses, ({ here, ssh, proxied }) => [
        here,
        `to open this URL on another host, first run: ${ssh}`,
        ...proxied.map((each) => `through DC/OS Admin Router: ${each}`),
      ]);
    });
}
