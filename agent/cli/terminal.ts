import { escapeControls } from "../../lib/text/controls.ts";
import { type Cell, COLUMN_GAP, isTable, type Line, measureColumns, type Table, type Tone } from "./lines.ts";
import { elide, splitUnbreakable, widthOf, wrap } from "./wrap.ts";

export interface Terminal {
  readonly columns: number;
  readonly hasColor: boolean;
}

type Style = Tone | "heading" | "hint";

interface Text {
  readonly text: string;
  readonly style?: Style | undefined;
}

/** A table after the choice of its columns and their widths. */
interface Grid {
  readonly rows: readonly (readonly Text[])[];
  readonly widths: readonly number[];
  readonly isRight: readonly boolean[];
  readonly indent: number;
  /** If false, a word that is wider than its column overflows. */
  readonly elides: boolean;
}

/** The parameters of the SGR escape sequence. */
const SGR: Readonly<Record<Style, number>> = { heading: 1, hint: 2, bad: 31, good: 32, warning: 33 };
/** A narrower column is harder to read than one record after another. */
const MIN_COLUMN_WIDTH = 10;
const ADDRESS = /\d+\.\d+\.\d+\.\d+|[\da-f]:[\da-f]*:/;
/** The indentation, bullet or padded label of a note. Continuation lines start after it. */
const MARKER = /^ *(?:[!-] |\S+(?: \S+)? {2,})?/;

export function renderTerminal(lines: readonly Line[], terminal: Terminal): string[] {
  // A result without a table can be a document, which the user may copy.
  const isListing = lines.some(isTable);
  const omitted = new Set<string>();
  const rendered = lines.flatMap((line) => {
    if (isTable(line)) return renderTable(line, terminal, omitted);
    const { wraps = isListing } = typeof line === "string" ? {} : line;
    return wraps ? renderNote(line, terminal) : paint(toText(line, false), terminal);
  });
  const hint = omitted.size === 0 ? [] : wrap(`--wide adds ${[...omitted].join(", ")}`, terminal.columns);
  return [...rendered, ...hint.map((text) => paint({ text, style: "hint" }, terminal))];
}

function renderNote(note: Cell, terminal: Terminal): string[] {
  const { text, style } = toText(note);
  const [marker = ""] = MARKER.exec(text) ?? [];
  const first = marker.endsWith("! ") ? paint({ text: marker, style: "bad" }, terminal) : marker;
  return wrap(text.slice(marker.length), terminal.columns - marker.length).map(
    (line, index) => (index === 0 ? first : " ".repeat(marker.length)) + paint({ text: line, style }, terminal),
  );
}

/**
 * Fits a table with the first steps that suffice: omit optional columns, wrap cells, shorten names, and print one
 * record after another. Adds the information that the user does not see to `omitted`.
 */
function renderTable(table: Table, terminal: Terminal, omitted: Set<string>): string[] {
  const { header, optional = [], right = [], indent = 0 } = table;
  const body = table.rows.map((row) => row.map((cell) => toText(cell)));
  if (header.length === 0) return renderLabeled(body, indent, terminal);
  const all = [header.map((text): Text => ({ text, style: "heading" })), ...body];
  const room = terminal.columns - indent;
  const natural = measureColumns(all, ({ text }) => widthOf(text));
  const isKept = header.map(() => true);
  const keep = <T>(row: readonly T[]): T[] => row.filter((_, at) => isKept[at]);
  for (const heading of optional.filter((each) => header.includes(each)))
    if (totalWidth(keep(natural)) > room) isKept[header.indexOf(heading)] = false;
  const rows = all.map(keep);
  const widths = fitWidths(rows, room);
  if (widths === undefined || confusesNames(rows, widths[0] ?? 0)) return renderRecords(header, body, indent, terminal);
  for (const [at, heading] of header.entries()) if (!isKept[at]) omitted.add(heading);
  if (measureColumns(rows, widestPart).some((width, at) => width > (widths[at] ?? 0))) omitted.add("full names");
  const isRight = keep(header).map((heading) => right.includes(heading));
  return renderGrid({ rows, widths, isRight, indent, elides: true }, terminal);
}

/** Returns undefined if the columns do not fit. The first row is the header. */
function fitWidths(rows: readonly (readonly Text[])[], room: number): number[] | undefined {
  const widths = measureColumns(rows, ({ text }) => widthOf(text));
  const wrapped = measureColumns(rows, widestPart);
  const elided = measureColumns(rows, widestAddress);
  // The first column is shortened last, because it has the names that users type.
  for (const floors of [wrapped, elided.with(0, wrapped[0] ?? 0), elided]) {
    const limits = floors.map((floor, at) => Math.max(floor, MIN_COLUMN_WIDTH, widthOf(rows[0]?.[at]?.text ?? "")));
    for (let excess = totalWidth(widths) - room; excess > 0; excess--) {
      const candidates = widths.map((width, at) => (width > (limits[at] ?? 0) ? width : 0));
      const widest = Math.max(...candidates);
      if (widest === 0) break;
      widths[candidates.indexOf(widest)] = widest - 1;
    }
  }
  return totalWidth(widths) <= room ? widths : undefined;
}

/** Returns true if two names in the first column would look the same at this width. */
function confusesNames(rows: Grid["rows"], width: number): boolean {
  const names = new Set(rows.flatMap(([first]) => splitUnbreakable(first?.text ?? "")));
  return new Set(names.values().map((name) => elide(name, width))).size < names.size;
}

function totalWidth(widths: readonly number[]): number {
  return widths.reduce((sum, width) => sum + width + COLUMN_GAP.length, -COLUMN_GAP.length);
}

function widestPart({ text }: Text): number {
  return splitUnbreakable(text).reduce((widest, part) => Math.max(widest, widthOf(part)), 0);
}

/** Addresses, subnets and endpoints are never shortened, because a part of one is useless. */
function widestAddress({ text }: Text): number {
  return splitUnbreakable(text).reduce((max, part) => (ADDRESS.test(part) ? Math.max(max, widthOf(part)) : max), 0);
}

function renderRecords(header: readonly string[], body: Grid["rows"], indent: number, terminal: Terminal): string[] {
  return body.flatMap((row, index) => {
    const rows = row.map((cell, at): Text[] => [{ text: header[at] ?? "", style: "heading" }, cell]);
    return [...(index > 0 ? [""] : []), ...renderLabeled(rows, indent, terminal)];
  });
}

/** Wraps only the last column, and omits nothing. */
function renderLabeled(rows: Grid["rows"], indent: number, terminal: Terminal): string[] {
  const labels = measureColumns(rows, ({ text }) => widthOf(text)).slice(0, -1);
  const room = Math.max(MIN_COLUMN_WIDTH, terminal.columns - indent - totalWidth([...labels, 0]));
  return renderGrid({ rows, widths: [...labels, room], isRight: [], indent, elides: false }, terminal);
}

function renderGrid({ rows, widths, isRight, indent, elides }: Grid, terminal: Terminal): string[] {
  return rows.flatMap((row) => {
    const cells = row.map(({ text }, at) => wrap(text, widths[at] ?? 0));
    return Array.from({ length: Math.max(...cells.map(({ length }) => length)) }, (_, index) => {
      const padded = cells.map((lines, at) => {
        const [line, width] = [lines[index] ?? "", widths[at] ?? 0];
        const text = elides ? elide(line, width) : line;
        const [painted, padding] = [paint({ text, style: row[at]?.style }, terminal), width - widthOf(text)];
        return isRight[at] ? " ".repeat(padding) + painted : painted + " ".repeat(Math.max(0, padding));
      });
      return (" ".repeat(indent) + padded.join(COLUMN_GAP)).trimEnd();
    });
  });
}

function toText(cell: Cell, isOneLine = true): Text {
  const { text, short = text, tone = undefined } = typeof cell === "string" ? { text: cell } : cell;
  const spaced = isOneLine ? short.replace(/[\t\n]/g, " ") : short;
  return { text: spaced.replace(/[^\t\n]+/g, escapeControls), style: tone };
}

function paint({ text, style }: Text, { hasColor }: Terminal): string {
  return hasColor && style !== undefined && text !== "" ? `\u001b[${SGR[style]}m${text}\u001b[0m` : text;
}
