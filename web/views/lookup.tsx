import { useEffect, useState } from "preact/hooks";
import type { LookupView } from "../api/shape.ts";
import { COMMANDS } from "../commands.ts";
import { LinkList, State, UserText } from "../state.tsx";
import { Table } from "../table.tsx";

/** Waits for a pause in typing, so that partial names are not sent upstream. */
const TYPING_PAUSE_MS = 500;
const TIMEOUT_MS = 10_000;
const MAX_BODY_CHARACTERS = 1_000_000;

interface Question {
  readonly name: string;
  readonly type: string;
}

async function readBody({ body }: Response): Promise<string> {
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  for (let chunk = await reader?.read(); chunk?.done === false; chunk = await reader?.read()) {
    text += chunk.value;
    if (text.length > MAX_BODY_CHARACTERS) throw new Error("the response is too large");
  }
  return text;
}

/** Returns undefined while the request is pending. A new `attempt` number repeats the request. */
function useLookup({ name, type }: Question, attempt: number): LookupView | "failed" | undefined {
  const [result, setResult] = useState<LookupView | "failed">();
  useEffect(() => {
    setResult(undefined);
    let isCurrent = true;
    const request = async (): Promise<LookupView | "failed"> => {
      const url = `data/dns/lookup?${new URLSearchParams({ name, type })}`;
      const response = await fetch(url, { signal: AbortSignal.timeout(TIMEOUT_MS) });
      return response.ok ? (JSON.parse(await readBody(response)) as LookupView) : "failed";
    };
    const timer = setTimeout(async () => {
      const found = await request().catch(() => "failed" as const);
      if (isCurrent) setResult(found);
    }, TYPING_PAUSE_MS);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [name, type, attempt]);
  return result;
}

/** Shows the upstream response for an external name, and suggestions for a name that does not resolve. */
export function Lookup({ name, type }: Question) {
  const [attempt, setAttempt] = useState(0);
  const result = useLookup({ name, type }, attempt);
  if (result === undefined) return <p class="empty">Looking up…</p>;
  const retry = (
    <button type="button" class="plain" onClick={() => setAttempt(attempt + 1)}>
      Query again
    </button>
  );
  if (result === "failed")
    return (
      <p class="summary">
        <State is="unknown">The agent did not complete the lookup.</State> {retry}
      </p>
    );
  const { external, suggestions, tasks } = result;
  return (
    <>
      {external !== undefined && (
        <>
          <p class="summary">
            <State is={external.status === "NOERROR" ? "ok" : "failing"}>{external.status}</State>
            {external.reason !== undefined && <UserText text={external.reason} />}
            {retry}
          </p>
          <ExternalRecords {...external} name={name} type={type} />
        </>
      )}
      {tasks.length > 0 && (
        <p class="lines">
          <LinkList links={tasks} />
        </p>
      )}
      {suggestions.length > 0 && (
        <p class="lines">
          Did you mean:
          <LinkList
            links={suggestions.map((text) => ({ text, link: `names?${new URLSearchParams({ name: text })}` }))}
          />
        </p>
      )}
    </>
  );
}

function ExternalRecords({ status, records, name, type }: NonNullable<LookupView["external"]> & Question) {
  const explanations: Readonly<Record<string, string>> = {
    NOERROR: `The name exists but has no ${type} record.`,
    NXDOMAIN: "The upstream resolver reports that the name does not exist.",
  };
  return (
    <Table
      caption={`Upstream records for ${name}`}
      rows={records}
      columns={[
        { head: "Answer", cell: ({ data }) => <UserText text={data} />, kind: "code", meaning: "The record data." },
        { head: "Type", cell: (record) => record.type, meaning: "The DNS record type." },
        {
          head: "Name",
          cell: (record) => <UserText text={record.name} />,
          kind: "code",
          meaning: "The record's name.",
        },
        { head: "TTL", cell: ({ ttl }) => `${ttl} s`, kind: "number", meaning: "The remaining cache time." },
      ]}
      keyOf={(record) => `${record.name} ${record.type} ${record.data}`}
      nameOf={({ data }) => data}
      commandOf={() => COMMANDS.name(name, type)}
      empty={explanations[status] ?? "No upstream resolver returned an answer."}
    />
  );
}
