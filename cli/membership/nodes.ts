import type { Config } from "../../agent/config/config.ts";
import { requestApi } from "../../agent/http/client.ts";
import type { NodeEntry } from "../../agent/http/nodes.ts";

/** Lists the nodes that the local agent knows. Returns undefined if the API is disabled or does not respond. */
export async function listNodes({
  api_address: address,
  api_port: port,
}: Config): Promise<readonly NodeEntry[] | undefined> {
  if (address === "") return undefined;
  return (await requestApi({ address, port }, "/v1/nodes").catch(() => undefined)) as readonly NodeEntry[] | undefined;
}
