import * as v from "valibot";
import { defineMethod } from "../../cluster/rpc/rpc.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import type { Cancel } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { parsePeerRequest } from "../acme/peer-request.ts";

const FETCH_CERTIFICATE = defineMethod({
  name: "certificate.fetch",
  request: v.object({ name: v.string() }),
  response: v.object({ pem: v.string() }),
});

/** Fetches a hostname's certificate and private key from another node. */
export async function fetchCertificate(source: ClusterSource, node: string, name: string): Promise<string> {
  if (source.trust?.isLegacy(node)) {
    return source.legacyRpc.call(node, JSON.stringify({ node: source.self.id, certificate: name }));
  }
  return (await source.rpc.call(node, FETCH_CERTIFICATE, { name })).pem;
}

/** Serves certificates to other nodes until canceled. `readFor` returns undefined to decline a request. */
export function serveCertificates(
  source: ClusterSource,
  readFor: (node: string, name: string) => string | undefined,
): Cancel {
  source.legacyRpc.listen((request) => {
    // The legacy protocol does not authenticate the node ID in a request. A node that has an identity key must use peer
    // RPC instead, so requests with the ID of such a node are declined.
    const { node, certificate } = parsePeerRequest(request);
    return source.trust?.isLegacy(node) ? readFor(node, certificate) : undefined;
  });
  const cancel = source.rpc.handle(FETCH_CERTIFICATE, ({ name }, caller) => {
    const pem = readFor(caller, name);
    if (pem !== undefined) return { pem };
    throw new NetError("unavailable", {
      tried: `fetch the certificate from node ${source.self.id}`,
      said: `that node lacks the certificate, or does not know that node ${caller} serves the hostname`,
    });
  });
  return () => {
    cancel();
    source.legacyRpc.listen(() => undefined);
  };
}
