import { linkTo } from "../address.ts";
import { Charts, Gaps } from "./charts.tsx";
import { type Filter, useTraffic } from "./poll.ts";
import { PairTable } from "./tables.tsx";

/** The last hour of one object's traffic, for that object's view. */
export function TrafficSection({ title, filter: own }: { readonly title: string; readonly filter: Filter }) {
  const filter = { ...own, minutes: "60" };
  const polled = useTraffic(filter);
  const { report } = polled;
  return (
    <section class="traffic">
      <h2>
        {title} <a href={linkTo(["traffic"], filter)}>Open the service map</a>
      </h2>
      <Gaps {...polled} />
      {report !== undefined && <Charts report={report} filter={filter} />}
      {report !== undefined && own.vip !== undefined && <PairTable report={report} filter={filter} />}
    </section>
  );
}
