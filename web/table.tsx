import { type ComponentChildren, Fragment } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { type Address, linkTo } from "./address.ts";
import type { FactSource, Rows } from "./api/shape.ts";
import { type Explanation, useExplain } from "./explain.tsx";
import { navigate } from "./navigate.ts";

export interface Column<Row> {
  readonly head: string;
  readonly cell: (row: Row) => ComponentChildren;
  readonly meaning: string;
  /** `fact` and `command` override the row's defaults in the explanation. */
  readonly fact?: (row: Row) => FactSource | undefined;
  readonly command?: (row: Row) => string;
  /** Makes the cell a link. The cell's explanation is then available only from the row's details button. */
  readonly link?: (row: Row) => string | undefined;
  /** Set if the cell renders its own links. */
  readonly hasLinks?: true;
  /** The name by which the agent sorts the list on this column. */
  readonly sort?: string;
  /**
   * The column's style: `number` aligns right, `code` suits addresses and similar values, and `extra` hides the column
   * on narrow screens.
   */
  readonly kind?: "number" | "code" | "extra" | "extra number" | "extra code" | "verdict-cell";
}

export interface TableProps<Row> {
  readonly caption: string;
  readonly rows: readonly Row[];
  readonly columns: readonly Column<Row>[];
  readonly keyOf: (row: Row) => string;
  /** The row's name in explanations. */
  readonly nameOf: (row: Row) => string;
  readonly factOf?: (row: Row) => FactSource | undefined;
  readonly commandOf: (row: Row) => string;
  /** The link target of the first column. */
  readonly linkOf?: (row: Row) => string;
  readonly empty: string;
  /** The current URL. If set, the headers of sortable columns are links that change its `sort` parameter. */
  readonly sorting?: Address;
  /** Inserts a heading wherever the section of the rows changes. */
  readonly sections?: { readonly of: (row: Row) => string; readonly heading: (section: string) => ComponentChildren };
}

/**
 * A table that keeps its row order while hovered. New rows are appended, and removed rows are marked until the pointer
 * leaves.
 */
export function Table<Row>(props: TableProps<Row>) {
  const { caption, columns, keyOf, empty, sorting, sections } = props;
  const [isHovered, setHovered] = useState(false);
  const shown = useRef<readonly Row[]>(props.rows);
  const rows = isHovered ? preserveOrder(shown.current, props.rows, keyOf) : props.rows;
  shown.current = rows;
  const present = new Set(isHovered ? props.rows.map(keyOf) : []);
  const limit = useRowLimit(rows.length);
  if (rows.length === 0) return <p class="empty">{empty}</p>;
  return (
    <div class="scroll">
      <table aria-busy={limit < rows.length}>
        <caption>{caption}</caption>
        <thead>
          <tr>
            {columns.map((column) => (
              <Header key={column.head} column={column} sorting={sorting} />
            ))}
            <th scope="col" class="why">
              <span class="unseen">Details</span>
            </th>
          </tr>
        </thead>
        <tbody onPointerEnter={() => setHovered(true)} onPointerLeave={() => setHovered(false)}>
          {rows.slice(0, limit).map((row, index) => {
            const [key, previous] = [keyOf(row), rows[index - 1]];
            const startsSection = sections && (previous === undefined || sections.of(previous) !== sections.of(row));
            return (
              <Fragment key={key}>
                {startsSection && (
                  <tr class="section">
                    <th scope="rowgroup" colSpan={columns.length + 1}>
                      {sections.heading(sections.of(row))}
                    </th>
                  </tr>
                )}
                <TableRow row={row} isGone={isHovered && !present.has(key)} {...props} />
              </Fragment>
            );
          })}
        </tbody>
      </table>
    </div>
  );
}

const ROWS_PER_FRAME = 20;
/** Each frame compares all rows again, so larger steps keep the total work for a long table linear. */
const MIN_GROWTH = 1.25;

/**
 * Returns the number of rows to render, which grows with each frame until it reaches `total`. The first layout of 100
 * rows in a single frame would block input for about 100 ms.
 */
function useRowLimit(total: number): number {
  const [limit, setLimit] = useState(ROWS_PER_FRAME);
  useEffect(() => {
    if (limit < total) setLimit(Math.max(limit + ROWS_PER_FRAME, Math.ceil(limit * MIN_GROWTH)));
  }, [limit, total]);
  return limit;
}

/** Each click advances from the default order to ascending, to descending, and back. */
function Header<Row>({ column, sorting }: { readonly column: Column<Row>; readonly sorting: Address | undefined }) {
  const { head, kind, sort } = column;
  if (sort === undefined || sorting === undefined)
    return (
      <th scope="col" class={kind}>
        {head}
      </th>
    );
  const { view, parts, query } = sorting;
  const current = query.get("sort");
  const order = current === sort ? "ascending" : current === `-${sort}` ? "descending" : "none";
  const next = { none: sort, ascending: `-${sort}`, descending: "" }[order];
  return (
    <th scope="col" class={kind} aria-sort={order}>
      <a href={linkTo([view, ...parts], { ...Object.fromEntries(query), from: 0, sort: next })}>{head}</a>
    </th>
  );
}

function TableRow<Row>({ row, isGone, ...table }: TableProps<Row> & { readonly row: Row; readonly isGone: boolean }) {
  const explain = useExplain();
  const { columns, linkOf, nameOf } = table;
  const explainAll = (): void => explain(columns.map((column) => buildExplanation(column, row, table)));
  return (
    <tr
      class={isGone ? "gone" : undefined}
      onKeyDown={(event) => {
        if (event.key !== "e") return;
        event.stopPropagation();
        explainAll();
      }}
    >
      {columns.map((column, index) => {
        const content = column.cell(row);
        if (index === 0)
          return (
            <th scope="row" class={column.kind} key={column.head}>
              {linkOf === undefined ? content : <a href={linkOf(row)}>{content}</a>}
            </th>
          );
        const link = column.link?.(row);
        if (link !== undefined || column.hasLinks)
          return (
            <td class={column.kind} key={column.head} data-label={column.head}>
              {link === undefined ? (
                content
              ) : (
                <a href={link} tabIndex={-1}>
                  {content}
                </a>
              )}
            </td>
          );
        return (
          <td class={column.kind} key={column.head} data-label={column.head}>
            <button
              type="button"
              class="value"
              tabIndex={-1}
              onClick={() => explain([buildExplanation(column, row, table)])}
            >
              {content}
            </button>
          </td>
        );
      })}
      <td class="why">
        <button type="button" tabIndex={-1} onClick={explainAll} aria-label={`Details for ${nameOf(row)}`}>
          ?
        </button>
      </td>
    </tr>
  );
}

function buildExplanation<Row>(column: Column<Row>, row: Row, table: TableProps<Row>): Explanation {
  const { head: title, meaning } = column;
  const fact = column.fact === undefined ? table.factOf?.(row) : column.fact(row);
  return { title, of: table.nameOf(row), meaning, fact, command: (column.command ?? table.commandOf)(row) };
}

/** Returns the new rows in the previous order. Removed rows keep their last values. */
function preserveOrder<Row>(before: readonly Row[], now: readonly Row[], keyOf: (row: Row) => string): readonly Row[] {
  const remaining = new Map(now.map((row) => [keyOf(row), row]));
  const retained = before.map((row) => {
    const key = keyOf(row);
    const newest = remaining.get(key) ?? row;
    remaining.delete(key);
    return newest;
  });
  return [...retained, ...remaining.values()];
}

/** Pagination controls and a filter field. */
export function Pager({
  rows: { from, total, rows },
  path,
  query,
  noun,
}: {
  readonly rows: Rows<unknown>;
  readonly path: readonly string[];
  readonly query: URLSearchParams;
  readonly noun: string;
}) {
  const step = 100;
  // Preserve the other filters.
  const others = Object.fromEntries([...query].filter(([key]) => key !== "from"));
  const to = (start: number): string => linkTo(path, { ...others, from: start });
  return (
    <div class="pager">
      <input
        type="search"
        aria-label={`Filter ${noun}`}
        placeholder={`Filter ${noun}`}
        value={query.get("search") ?? ""}
        onInput={({ currentTarget }) => navigate(linkTo(path, { ...others, search: currentTarget.value }), true)}
      />
      <span>
        {rows.length < total && `${from + 1}–${from + rows.length} of `}
        {total === 0 ? "no" : total.toLocaleString()} {total === 1 ? noun.replace(/s$/, "").replace(/ie$/, "y") : noun}
      </span>
      {from > 0 && <a href={to(Math.max(0, from - step))}>Previous</a>}
      {from + rows.length < total && <a href={to(from + step)}>Next</a>}
    </div>
  );
}
