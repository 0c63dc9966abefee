import { type Address, linkTo } from "../address.ts";
import type { BackendRow, Condition, Hop, VipRowView } from "../api/shape.ts";
import { COMMANDS } from "../commands.ts";
import { Command, Value } from "../explain.tsx";
import { Findings, stateColumn, VerdictText } from "../findings.tsx";
import { State, TruncatedList, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { type Column, Pager, Table } from "../table.tsx";
import { TrafficSection } from "../traffic/section.tsx";
import type { View, ViewProps } from "../view.ts";
import { listQuery } from "./list.ts";

const CONDITION_TEXT: Readonly<Record<Condition, string>> = {
  failing: "failing",
  degraded: "degraded",
  unknown: "not reconciled yet",
  ok: "ok",
};

const COLUMNS: readonly Column<VipRowView>[] = [
  {
    head: "Virtual IP",
    sort: "name",
    cell: ({ vip, protocol }) => (
      <>
        <ShortName name={vip} />
        {protocol !== "tcp" && <span class="tag">{protocol}</span>}
      </>
    ),
    meaning: "The DNS name (under l4lb.thisdcos.directory) or address, followed by the port.",
    command: ({ vip }) => COMMANDS.vip(vip),
  },
  {
    ...stateColumn(
      "The most severe problem in the local kernel, the local DNS server, the backends or the paths to them.",
    ),
    command: ({ vip }) => COMMANDS.trace(vip),
  },
  {
    head: "Backends",
    sort: "backends",
    cell: ({ ready, backends }) => (
      <>
        {ready} <span class="faint">of {backends}</span>
      </>
    ),
    kind: "number",
    meaning: "The number of tasks that accept new connections and have no known fault, out of the total.",
  },
  {
    head: "Connections",
    sort: "connections",
    cell: ({ connections }) => connections?.toLocaleString() ?? <span class="none">–</span>,
    kind: "extra number",
    meaning: "The number of active connections from clients on this node.",
  },
  {
    head: "Address",
    sort: "address",
    cell: ({ addresses }) => <TruncatedList texts={addresses} maxItems={1} />,
    kind: "extra code",
    meaning: "The address that the name resolves to on every node.",
  },
];

const ZONE = ".l4lb.thisdcos.directory";

/** Shows a virtual IP name without the common zone suffix. */
function ShortName({ name }: { readonly name: string }) {
  const [before, port] = name.split(ZONE);
  if (port === undefined) return <UserText text={name} />;
  return (
    <>
      <UserText text={before ?? ""} />
      <span class="faint">{port}</span>
    </>
  );
}

const watchVips = ({ query }: Address) => createSubscription("vips", listQuery(query));

function ListBody({ address, answers }: ViewProps) {
  const vips = answers.of(watchVips(address));
  if (vips === undefined) return null;
  const { conditions, dataplane } = vips;
  return (
    <>
      <h1>
        Virtual IPs
        {(Object.keys(conditions) as Condition[])
          .filter((condition) => conditions[condition] > 0)
          .map((condition) => (
            <State key={condition} is={condition}>
              {conditions[condition].toLocaleString()} {CONDITION_TEXT[condition]}
            </State>
          ))}
        <Value
          explanation={{
            title: "Data plane",
            of: "this node",
            meaning: `The kernel mechanism that implements virtual IPs. This node uses ${dataplane}.`,
            command: COMMANDS.status(),
          }}
        >
          <span class="faint">data plane: {dataplane.split(":")[0]}</span>
        </Value>
      </h1>
      <Pager rows={vips} path={["vips"]} query={address.query} noun="virtual IPs" />
      <Table
        caption="Virtual IPs on this node"
        sorting={address}
        rows={vips.rows}
        columns={COLUMNS}
        keyOf={({ vip, protocol }) => `${protocol} ${vip}`}
        nameOf={({ vip }) => vip}
        commandOf={({ vip }) => COMMANDS.vip(vip)}
        linkOf={({ vip, protocol }) => linkTo(["vips", vip, protocol])}
        empty={
          address.query.size > 0
            ? "No matching virtual IPs."
            : "No virtual IPs yet. To create one, give a container a label such as VIP_0=/web:80."
        }
      />
    </>
  );
}

export const VIPS: View = { title: "Virtual IPs", subscriptions: (address) => [watchVips(address)], Body: ListBody };

const watchVip = ({ parts: [vip = "", protocol = "tcp"] }: Address) => createSubscription("vip", { vip, protocol });

const BACKEND_COLUMNS: readonly Column<BackendRow>[] = [
  { head: "Backend", cell: ({ address }) => address, kind: "code", meaning: "The backend's address and port." },
  stateColumn("The task's health, the findings about it, or the reason it receives no new connections."),
  { head: "Weight", cell: ({ weight }) => weight, kind: "number", meaning: "The relative share of new connections." },
  {
    head: "Connections",
    cell: ({ connections }) => connections?.toLocaleString() ?? <span class="none">–</span>,
    kind: "number",
    meaning: "The number of active connections through this node.",
  },
  {
    head: "Task",
    cell: ({ tasks }) => <TruncatedList texts={tasks.map(({ name }) => name)} maxItems={1} />,
    link: ({ tasks: [task] }) => linkTo(["tasks", task?.key ?? ""]),
    meaning: "The task that provides the backend.",
  },
  {
    head: "Node",
    cell: ({ tasks }) => <TruncatedList texts={tasks.map(({ node }) => node)} maxItems={1} />,
    link: ({ tasks: [task] }) => linkTo(["nodes", task?.nodeId ?? ""]),
    meaning: "The node that runs the task.",
  },
];

function DetailBody({ address, answers }: ViewProps) {
  const view = answers.of(watchVip(address));
  const [name = ""] = address.parts;
  if (view === undefined) return null;
  const { vip, scheduler, affinity, addresses, backends, problems, hops } = view;
  return (
    <>
      <h1>
        <span>
          <ShortName name={name} />
        </span>
        {vip === undefined ? (
          <State is="failing">not found</State>
        ) : (
          <VerdictText condition={vip.condition} state={vip.state} />
        )}
      </h1>
      <Findings all={view.findings} />
      {problems.map((problem) => (
        <p class="problem-notice" key={problem}>
          <State is="degraded">{problem}</State>
        </p>
      ))}
      <TraceHops hops={hops} name={name} />
      <Table
        caption={`Backends (scheduler: ${scheduler || "none"}${affinity > 0 ? `, client affinity: ${affinity} s` : ""})`}
        rows={backends}
        columns={BACKEND_COLUMNS}
        keyOf={(backend) => backend.address}
        nameOf={(backend) => backend.address}
        factOf={({ tasks: [task] }) => task?.fact}
        commandOf={() => COMMANDS.vip(name)}
        empty="No backends."
      />
      <TrafficSection title="Traffic from all nodes" filter={{ vip: name, protocol: address.parts[1] ?? "tcp" }} />
      <Table
        caption="Addresses"
        rows={addresses}
        columns={[
          { head: "Address", cell: ({ ip }) => ip, kind: "code", meaning: "The virtual IP address on every node." },
          {
            head: "Kernel",
            cell: ({ kernel, refusal }) => (
              <State is={kernel === "ok" ? "ok" : "failing"}>{refusal ?? (kernel === "ok" ? "in sync" : kernel)}</State>
            ),
            meaning: "Whether the local kernel matches the desired state.",
          },
          {
            head: "DNS",
            cell: ({ inDns }) =>
              inDns === undefined ? (
                <span class="none">unnamed</span>
              ) : (
                <State is={inDns ? "ok" : "failing"}>{inDns ? "published" : "missing"}</State>
              ),
            meaning: "Whether the local DNS server returns this address.",
          },
        ]}
        keyOf={({ ip }) => ip}
        nameOf={({ ip }) => ip}
        commandOf={() => COMMANDS.vip(name)}
        empty="No addresses."
      />
    </>
  );
}

const HOPS = ["label", "task", "address", "name", "kernel", "route", "backend"];

/** Shows the trace from label to backend and highlights the first failing hop. */
function TraceHops({ hops, name }: { readonly hops: readonly Hop[]; readonly name: string }) {
  const broken = hops.find(({ ok }) => !ok);
  return (
    <section class="chain">
      <h2>{broken === undefined ? "Trace from label to backend" : `Trace failed at the ${broken.hop} hop`}</h2>
      <ol>
        {HOPS.map((hop) => {
          const all = hops.filter((each) => each.hop === hop);
          const worst = all.find(({ ok }) => !ok);
          const [first] = worst === undefined ? all : [worst];
          const others = all.filter((each) => each !== first);
          const condition = first === undefined ? "unknown" : first.ok ? "ok" : "failing";
          return (
            <li key={hop} class={first === broken && broken !== undefined ? "broken" : undefined}>
              <State is={condition}>{hop}</State>
              <div>
                <UserText text={first?.text ?? "not checked"} />
                {others.length > 0 && (
                  <details>
                    <summary>{others.length} more</summary>
                    {others.map(({ text }) => (
                      <p key={text}>
                        <UserText text={text} />
                      </p>
                    ))}
                  </details>
                )}
              </div>
            </li>
          );
        })}
      </ol>
      <p>
        <Command text={COMMANDS.trace(name)} />
      </p>
    </section>
  );
}

export const VIP: View = { title: "Virtual IP", subscriptions: (address) => [watchVip(address)], Body: DetailBody };
