import { toRouteClaim } from "../../l7lb/marathon-lb/bids.ts";
import { UNRESOLVABLE_PATH } from "../../l7lb/request.ts";
import { tryParseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { isClusterName, parseBindingTarget } from "../../lib/net/bindings.ts";

/** Like `parseBindingTarget`, but also accepts one route as `HOSTNAME/PATH`. Throws a NetError `invalid`. */
export function parseTarget(text: string): string {
  const [, name = "", path] = /^([^/]*)(\/.*)$/s.exec(text) ?? [];
  if (path === undefined || tryParseIp(name) !== undefined) return parseBindingTarget(text);
  const isPlain = !name.includes(":") && !/[\s?]/.test(path) && !UNRESOLVABLE_PATH.test(path);
  const host = isPlain ? parseBindingTarget(name) : undefined;
  if (host !== undefined && !isClusterName(host)) return toRouteClaim({ host, path }, "").name;
  throw new NetError("invalid", {
    tried: `use ${JSON.stringify(text.slice(0, 100))} in a binding`,
    reason: "the value is not the hostname and the path of a route",
    remedy: "use a value such as shop.example.com/api, without a scheme, a port or a query",
  });
}
