import { noDnsLinkMarker } from "../../cni/dns-link-marker.ts";
import type { Feature } from "../feature.ts";

/** Passes the `l4lb_cni_dns` setting to the `dcos-l4lb` plugin. */
export const cniDnsOptOutFeature: Feature = {
  name: "cni-dns-opt-out",
  since: "0.4.0",
  isEnabled: (config) => config.l4lb_cni_dns === "off",
  async start({ config, files, retries }) {
    await retries.attempt("apply l4lb_cni_dns", () => {
      files.makeDirectory(config.l4lb_cni_dir);
      files.write(noDnsLinkMarker(config.l4lb_cni_dir), "", 0o644);
    });
    return { stop() {} };
  },
  async resources({ config, files }) {
    const path = noDnsLinkMarker(config.l4lb_cni_dir);
    return files.stat(path) === undefined
      ? []
      : [{ since: "0.4.0", what: path, remove: () => void files.remove(path) }];
  },
};
