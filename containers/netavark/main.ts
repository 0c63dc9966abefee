import { parseObject } from "../../cni/config.ts";
import { adoptContainers, hasUncheckedFields } from "../../history/migrations/podman.ts";
import { readAll, writeAll } from "../../kernel/system/file.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { VERSION } from "../../lib/version.ts";
import { attach, detach, type NetavarkCall } from "./attach.ts";
import { createNetwork } from "./create.ts";
import { formatUnsupported, listContainerOptions, listUnsupported } from "./fields.ts";
import {
  listPresentNameServers,
  openPluginHost,
  type PluginConfig,
  type PluginHost,
  readPluginConfig,
} from "./host.ts";
import { ContainerNames, SEARCH_DOMAIN } from "./names.ts";
import { isClosedOverlay, overlayNameOption, type PodmanNetwork } from "./network.ts";

/** The maximum input size in bytes. The input describes only one network and one container. */
const STDIN_LIMIT = 1 << 20;
/** The version of netavark's plugin API. */
const API_VERSION = "1.0.0";

type Verb = (app: PluginHost, config: PluginConfig, netns: string) => unknown;

/** The netavark plugin commands. If a handler returns undefined, nothing is printed. */
const VERBS: Readonly<Record<string, Verb>> = {
  info: () => ({ version: VERSION, api_version: API_VERSION }),
  create: (app, config) => createNetwork(app, config, readInput<PodmanNetwork>("the network")),
  setup(app, config, netns) {
    const attachment = readInput<NetavarkCall>("the container");
    checkFields(app, attachment);
    const attached = attach(app, config, attachment, netns);
    const { network } = attachment;
    const server =
      network.dns_enabled === false
        ? undefined
        : (attached.dns?.nameservers?.[0] ?? listPresentNameServers(app, config)[0]);
    // All Podman networks share one domain, which would mix the names of closed networks.
    const hasSharedNames = server !== undefined && !isClosedOverlay(network, app.files, config.cni_dir);
    if (hasSharedNames) {
      try {
        const names = new ContainerNames(app.files, config);
        names.add(attachment, attached);
        if (overlayNameOption(network) === undefined) adoptContainers(app, config, network, names);
      } catch (error) {
        // Podman does not call teardown after a failed setup.
        detach(app, config, attachment, netns);
        throw error;
      }
    }
    // Without short names, only the shared domain resolves the names of other containers.
    const hasShortNames = profileOf(config).containers;
    const search = (hasShortNames ? attached.dns?.search : undefined) ?? (hasSharedNames ? [SEARCH_DOMAIN] : []);
    const { mac, ips } = attached;
    const subnets = ips.map(({ address, gateway }) => ({ ipnet: address, ...(gateway ? { gateway } : {}) }));
    return {
      dns_search_domains: search,
      dns_server_ips: server === undefined ? [] : [server],
      interfaces: { [attachment.network_options.interface_name]: { mac_address: mac, subnets } },
    };
  },
  teardown(app, config, netns) {
    const attachment = readInput<NetavarkCall>("the container");
    try {
      new ContainerNames(app.files, config).remove(attachment);
    } finally {
      detach(app, config, attachment, netns);
    }
  },
};

/**
 * Handles a plugin call from netavark, the network backend of Podman 5. On error, prints a message for netavark to
 * display and returns exit status 1.
 */
export async function serveNetavark(verb: string, netns = ""): Promise<number> {
  const app = openPluginHost();
  const print = (value: unknown) => writeAll(1, "standard output", `${JSON.stringify(value)}\n`);
  try {
    const answer = await VERBS[verb]?.(app, readPluginConfig(process.env), netns);
    if (answer !== undefined) print(answer);
    return 0;
  } catch (error) {
    print({ error: messageOf(error) });
    return 1;
  }
}

export function isNetavarkVerb(word: string | undefined): word is string {
  return word !== undefined && Object.hasOwn(VERBS, word);
}

/** An existing container must still start, so a field that `create` has not checked causes only a warning. */
function checkFields({ out }: PluginHost, { network, network_options: { options } }: NetavarkCall): void {
  const own = listContainerOptions(options);
  if (own.length > 0 && !hasUncheckedFields(network)) {
    throw new NetError("unsupported", {
      tried: `connect the container to ${network.name}`,
      reason: `the dcos driver does not support ${formatUnsupported(own)}`,
      remedy: "remove these options from --network",
    });
  }
  const ignored = [...listUnsupported(network), ...own];
  if (ignored.length > 0) out.note(`dcos-net: network ${network.name}: ignoring ${formatUnsupported(ignored)}`);
}

function readInput<T extends object>(what: string): T {
  const value = parseObject(new TextDecoder().decode(readAll(0, "standard input", STDIN_LIMIT)), what);
  const network = "network" in value ? value["network"] : value;
  if (typeof network === "object" && network !== null && "name" in network) return value as T;
  throw new NetError("invalid", { tried: `read ${what}`, reason: "the input has no network name" });
}
