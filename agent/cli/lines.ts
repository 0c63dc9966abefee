/** The color of a text on a terminal. */
export type Tone = "good" | "warning" | "bad";

/** A text that a terminal shows differently from a pipe. */
export interface StyledText {
  /** The complete text. */
  readonly text: string;
  /** Replaces the text on a terminal, such as a file's name for its path. */
  readonly short?: string | undefined;
  readonly tone?: Tone | undefined;
  /** Whether a terminal wraps this line. By default, it wraps only the notes around a table. */
  readonly wraps?: boolean;
}

export type Cell = string | StyledText;

/** Columns are identified by their headings. */
export interface TableLayout {
  readonly right?: readonly string[];
  /** The columns that a narrow terminal omits, least important first. */
  readonly optional?: readonly string[];
  readonly indent?: number;
}

export interface Table extends TableLayout {
  /** Empty for a list of labeled texts, whose last column is prose. */
  readonly header: readonly string[];
  readonly rows: readonly (readonly Cell[])[];
}

/** A part of a command's result. Only `show` knows whether the result goes to a terminal or a pipe. */
export type Line = Cell | Table;

export type Fields = Readonly<Record<string, Cell | readonly Cell[] | undefined>>;

export const COLUMN_GAP = "  ";

export function table(header: readonly string[], rows: Table["rows"], layout: TableLayout = {}): Line[] {
  return [{ header, rows, ...layout }];
}

/** Aligns `name  value` lines, and omits empty values. Each item of a list gets its own line. */
export function fields(values: Fields, indent = 2): Line[] {
  const rows = Object.entries(values).flatMap(([name, value]) =>
    [value || []].flat().map((item, index) => [index === 0 ? name : "", item]),
  );
  return table([], rows, { indent });
}

/** Colors a state by whether it is the desired one. */
export function verdict(text: string, isGood: boolean): StyledText {
  return { text, tone: isGood ? "good" : "bad" };
}

export function isTable(line: Line): line is Table {
  return typeof line === "object" && "rows" in line;
}

/** Renders the format for pipes, which has all columns and never shortens or wraps a text. */
export function renderPlain(lines: readonly Line[]): string[] {
  return lines.flatMap((line) => (isTable(line) ? renderPlainTable(line) : plainText(line)));
}

function plainText(cell: Cell): string {
  return typeof cell === "string" ? cell : cell.text;
}

function renderPlainTable({ header, rows, right = [], indent = 0 }: Table): string[] {
  const all = [...(header.length > 0 ? [header] : []), ...rows].map((row) => row.map(plainText));
  const widths = measureColumns(all, (text) => text.length);
  return all.map((row) => {
    const cells = row.map((text, at) =>
      right.includes(header[at] ?? "") ? text.padStart(widths[at] ?? 0) : text.padEnd(widths[at] ?? 0),
    );
    return (" ".repeat(indent) + cells.join(COLUMN_GAP)).trimEnd();
  });
}

/** Returns the largest measure in each column. */
export function measureColumns<T>(rows: readonly (readonly T[])[], measure: (cell: T) => number): number[] {
  const widths: number[] = [];
  for (const row of rows) for (const [at, cell] of row.entries()) widths[at] = Math.max(widths[at] ?? 0, measure(cell));
  return widths;
}
