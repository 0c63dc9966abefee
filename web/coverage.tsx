import type { Coverage } from "./api/shape.ts";
import { State, UserText } from "./state.tsx";

/** States which nodes are missing from a view, and why. */
export function CoverageNotes({ coverage: { isPending, gaps } }: { readonly coverage: Coverage }) {
  return (
    <>
      {isPending && <p class="empty">Querying the nodes…</p>}
      {gaps.map((line) => (
        <p class="problem-notice" key={line}>
          <State is="degraded">
            <UserText text={`Incomplete: ${line}`} />
          </State>
        </p>
      ))}
    </>
  );
}
