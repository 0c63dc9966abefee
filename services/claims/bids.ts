import { listNameBids } from "../../dns/named-tasks.ts";
import type { ClaimOptions } from "../../inventory/claims/ownership.ts";
import { listVipBids } from "../../l4lb/declare.ts";

/** Only nodes that see a layer 7 label load its parser. */
const loadL7 = () => require("../../l7lb/marathon-lb/bids.ts") as typeof import("../../l7lb/marathon-lb/bids.ts");

/** With `joinsMesos`, Mesos frameworks share virtual IPs and names, as they do on hosts that run the DC/OS daemon. */
export function createBidReader(joinsMesos: boolean): ClaimOptions["readBids"] {
  return (task) => {
    const bids = listNameBids(task, joinsMesos);
    if (task.body.ports.length > 0) bids.push(...listVipBids(task, joinsMesos));
    if (task.body.l7 !== undefined) bids.push(...loadL7().listL7Bids(task));
    return bids;
  };
}
