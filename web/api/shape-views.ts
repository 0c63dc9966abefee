import type {
  Frame,
  HistoryView,
  NamesView,
  NameView,
  NetworksView,
  NetworkView,
  NodesView,
  NodeView,
  OverviewView,
  SearchView,
  ServicesView,
  VipsView,
  VipView,
  WorkloadsView,
  WorkloadView,
} from "./shape.ts";
import type { CertificatesView, L7RouteView, L7View } from "./shape-l7.ts";
import type { PoliciesView, PolicyView } from "./shape-policy.ts";

/** The response type of each `/ui/data/<name>` route. */
export interface Views {
  readonly frame: Frame;
  readonly now: OverviewView;
  readonly nodes: NodesView;
  readonly node: NodeView;
  readonly services: ServicesView;
  readonly tasks: WorkloadsView;
  readonly task: WorkloadView;
  readonly networks: NetworksView;
  readonly network: NetworkView;
  readonly vips: VipsView;
  readonly vip: VipView;
  readonly l7: L7View;
  readonly route: L7RouteView;
  readonly certificates: CertificatesView;
  readonly policies: PoliciesView;
  readonly policy: PolicyView;
  readonly names: NamesView;
  readonly name: NameView;
  readonly history: HistoryView;
  readonly search: SearchView;
}
