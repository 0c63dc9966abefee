import type { Config } from "../../../agent/config/config.ts";
import type { FeatureContext } from "../../../agent/feature.ts";
import type { ChangeSource } from "../../../cluster/change-support.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import type { FactView } from "../../../facts/view.ts";
import type { ProfileSetting } from "../../../lib/dcos/profile.ts";

export interface EncryptionContext
  extends Pick<FeatureContext, "kernel" | "files" | "log" | "clock" | "retries" | "notifyStateChanged" | "state"> {
  readonly config: Pick<Config, "state_dir" | "run_dir" | "vxlan_port" | "gossip_port"> & ProfileSetting;
  readonly source: ChangeSource &
    Pick<ClusterSource, "tunnelKeys" | "publishFields" | "nat"> & {
      readonly facts: { readonly view: Pick<FactView, "setReach"> };
    };
}
