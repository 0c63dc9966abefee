import type { Address } from "../address.ts";
import { linkTo } from "../address.ts";
import type { SearchResult } from "../api/shape.ts";
import { UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { formatDate } from "../time.tsx";
import type { View, ViewProps } from "../view.ts";
import { listQuery } from "./list.ts";

const KIND: Readonly<Record<SearchResult["kind"], string>> = {
  node: "Node",
  task: "Workload",
  ended: "Ended workload",
  vip: "Virtual IP",
  hostname: "Hostname",
  dns: "DNS",
  network: "Network",
  group: "Group",
  policy: "Policy",
  certificate: "Certificate",
};

const watchSearch = ({ query }: Address) => createSubscription("search", listQuery(query));

function Body({ address, answers }: ViewProps) {
  const view = answers.of(watchSearch(address));
  const text = address.query.get("search") ?? "";
  if (text.trim() === "") return <h1>Search for an address, hostname, workload, policy or node</h1>;
  if (view === undefined) return null;
  const { found, total } = view;
  const name = text.trim();
  return (
    <>
      <h1>
        <span>
          {total === 0 ? "Nothing" : total.toLocaleString()} found for <UserText text={text} />
        </span>
        {/^[\w.-]*[a-z][\w.-]*$/i.test(name) && <a href={linkTo(["names"], { name })}>Look up in DNS</a>}
        {/^\S*\.[a-z]\S*$/i.test(name) && <a href={linkTo(["l7", name])}>Trace in layer 7</a>}
      </h1>
      <ol class="found">
        {found.map(({ kind, name, text: about, link, at }) => (
          <li key={`${kind} ${link} ${at}`}>
            <span class="faint">{KIND[kind]}</span>
            <a href={`#/${link}`}>
              <UserText text={name} />
            </a>
            <span>
              <UserText text={about} />
              {at !== undefined && `, until ${formatDate(at)}`}
            </span>
          </li>
        ))}
      </ol>
    </>
  );
}

export const SEARCH: View = { title: "Search", subscriptions: (address) => [watchSearch(address)], Body };
