import { type Address, linkTo } from "../address.ts";
import type { NamesView, NameView, Upstream } from "../api/shape.ts";
import { COMMANDS } from "../commands.ts";
import { Findings } from "../findings.tsx";
import { navigate } from "../navigate.ts";
import { State, TruncatedList, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { type Column, Table } from "../table.tsx";
import type { View, ViewProps } from "../view.ts";
import { Lookup } from "./lookup.tsx";

const TYPES = ["A", "AAAA", "SRV", "CNAME", "PTR", "TXT", "ANY"];

const readName = ({ query }: Address): string => (query.get("name") ?? "").trim();
const readType = ({ query }: Address): string => query.get("type") ?? "A";
const watchName = (address: Address) =>
  createSubscription("name", { name: readName(address), type: readType(address) });

type AnswerRecord = NameView["records"][number];

const COLUMNS: readonly Column<AnswerRecord>[] = [
  { head: "Answer", cell: ({ data }) => <UserText text={data} />, kind: "code", meaning: "The record data." },
  { head: "Type", cell: ({ type }) => type, meaning: "The DNS record type." },
  {
    head: "Source",
    cell: ({ origins: [origin] }) => <UserText text={origin?.of ?? "unknown"} />,
    meaning: "The task, node or other object that the record represents.",
  },
  {
    head: "Pattern",
    cell: ({ origins: [origin] }) => origin?.form ?? "",
    kind: "extra code",
    meaning: "The naming pattern that produced the record.",
  },
  {
    head: "Reported by",
    cell: ({ origins: [origin] }) => origin?.fact?.ownerName ?? <span class="none">this node</span>,
    meaning: "The node that published the underlying fact.",
  },
  {
    head: "TTL",
    cell: ({ ttl }) => `${ttl} s`,
    kind: "extra number",
    meaning: "How long clients may cache the record.",
  },
];

function Body({ address, answers }: ViewProps) {
  const name = readName(address);
  const type = readType(address);
  const server = name === "" ? answers.of(createSubscription("names")) : undefined;
  const answer = name === "" ? undefined : answers.of(watchName(address));
  const error = name === "" ? undefined : answers.errorOf(watchName(address));
  const updateQuery = (query: Readonly<Record<string, string>>): void =>
    navigate(linkTo(["names"], { name, type, ...query }), true);
  return (
    <>
      <h1>DNS</h1>
      <div class="question">
        <label>
          <span>Name</span>
          <input
            type="text"
            value={name}
            placeholder="web.marathon.l4lb.thisdcos.directory"
            spellcheck={false}
            autocapitalize="off"
            onInput={({ currentTarget }) => updateQuery({ name: currentTarget.value })}
          />
        </label>
        <label>
          <span>Type</span>
          <select value={type} onChange={({ currentTarget }) => updateQuery({ type: currentTarget.value })}>
            {TYPES.map((each) => (
              <option key={each}>{each}</option>
            ))}
          </select>
        </label>
      </div>
      {error !== undefined && (
        <p class="problem-notice">
          <State is="failing">{[error.said, error.remedy].filter(Boolean).join("; ")}</State>
        </p>
      )}
      {answer !== undefined && <Answer {...answer} />}
      {server !== undefined && <Server {...server} />}
    </>
  );
}

const EMPTY: Readonly<Record<string, string>> = {
  REFUSED: "The name is in no local zone, and no upstream resolver is configured for it.",
};

function Answer({ asked, name, status, zone, records, upstreams, reason, type, findings }: NameView) {
  return (
    <section>
      <p class="summary">
        {status === "FORWARDED" ? (
          <span>Forwarded to the upstream resolvers</span>
        ) : (
          <State is={status === "NOERROR" ? "ok" : "failing"}>{status}</State>
        )}
        {status === "FORWARDED" && <Upstreams all={upstreams} />}
        {zone !== undefined && <span class="faint">in the local zone {zone}</span>}
        {name !== asked && (
          <span>
            alias for <UserText text={name} />
          </span>
        )}
        {reason !== undefined && <span>{reason}</span>}
      </p>
      <Findings all={findings} />
      {status !== "FORWARDED" && (
        <Table
          caption={`DNS records for ${asked} on this node`}
          rows={records}
          columns={COLUMNS}
          keyOf={({ type: recordType, data }) => `${recordType} ${data}`}
          nameOf={({ data }) => data}
          factOf={({ origins: [origin] }) => origin?.fact}
          commandOf={() => COMMANDS.name(asked, type)}
          empty={
            status === "NOERROR" ? `The name exists but has no ${type} record.` : (EMPTY[status] ?? "No such name.")
          }
        />
      )}
      {records.length === 0 && <Lookup name={asked} type={type} />}
    </section>
  );
}

function Upstreams({ all }: { readonly all: readonly Upstream[] }) {
  if (all.length === 0) return <State is="unknown">no upstream resolvers</State>;
  return (
    <>
      {all.map(({ upstream, condition, latencyMs }) => (
        <State key={upstream} is={condition}>
          <span class="unbroken">{upstream}</span>
          {latencyMs !== undefined && <span class="faint"> {Math.round(latencyMs)} ms</span>}
        </State>
      ))}
    </>
  );
}

function Server({ listening, waiting, problems, zones, forwarded }: NamesView) {
  return (
    <section>
      <h2>Local DNS server</h2>
      <p class="summary">
        <span>
          listening on <TruncatedList texts={listening} maxItems={4} />
        </span>
        {waiting.length > 0 && (
          <State is="degraded">
            waiting to bind <TruncatedList texts={waiting} />
          </State>
        )}
      </p>
      {problems.map((problem) => (
        <p class="problem-notice" key={problem}>
          <State is="degraded">{problem}</State>
        </p>
      ))}
      <Table
        caption="Local zones"
        rows={zones}
        columns={[
          { head: "Zone", cell: ({ zone }) => zone, kind: "code", meaning: "The zone's domain suffix." },
          {
            head: "Names",
            cell: ({ names }) => names.toLocaleString(),
            kind: "number",
            meaning: "The number of names that have records.",
          },
          {
            head: "Records",
            cell: ({ records }) => records.toLocaleString(),
            kind: "number",
            meaning: "The number of records of all types.",
          },
        ]}
        keyOf={({ zone }) => zone}
        nameOf={({ zone }) => zone}
        commandOf={COMMANDS.zones}
        empty="No local zones."
      />
      <Table
        caption="Forward zones"
        rows={forwarded}
        columns={[
          {
            head: "Zone",
            cell: ({ zone }) => zone,
            kind: "code",
            meaning: "The domain suffix to forward. A single dot matches all other names.",
          },
          {
            head: "Upstream resolvers",
            cell: ({ upstreams }) => <Upstreams all={upstreams} />,
            meaning: "The upstream resolvers and their latency.",
          },
        ]}
        keyOf={({ zone }) => zone}
        nameOf={({ zone }) => zone}
        commandOf={COMMANDS.zones}
        empty="No forward zones. Queries for external names are refused."
      />
    </section>
  );
}

export const NAMES: View = {
  title: "DNS",
  subscriptions: (address) => [readName(address) === "" ? createSubscription("names") : watchName(address)],
  Body,
};
