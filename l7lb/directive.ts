declare const directiveBrand: unique symbol;

/**
 * HAProxy configuration text. To prevent injection, only this module creates directives, and it quotes all user input
 * as single words.
 */
export type Directive = string & { readonly [directiveBrand]: true };

/** A template tag that builds all or part of a line. Quotes each interpolated Word and inserts directives unchanged. */
export function directive(strings: TemplateStringsArray, ...values: readonly (Directive | Word | number)[]): Directive {
  const parts = strings.flatMap((text, index) => {
    const value = values[index];
    return value === undefined ? [text] : [text, value instanceof Word ? quoteWord(value.text) : String(value)];
  });
  return parts.join("") as Directive;
}

/** Untrusted text that a directive includes as exactly one word. */
export class Word {
  readonly text: string;

  constructor(text: string) {
    // The label and pool definition parsers should already have rejected this text.
    if (/\p{Cc}/u.test(text)) throw new Error("an HAProxy configuration value contains a control character");
    this.text = text;
  }
}

export function word(text: string): Word {
  return new Word(text);
}

/** Like `word`, but for log-format arguments, in which `%` introduces a variable. */
export function literal(text: string): Word {
  return new Word(text.replaceAll("%", "%%"));
}

/** Accepts a line without quoting. Use only for validated text, or for input that `l7_templates` allows. */
export function trustRawLine(line: string): Directive {
  return new Word(line).text as Directive;
}

/** Joins directives into one line. */
export function joinDirectives(parts: readonly Directive[]): Directive {
  return parts.join(" ") as Directive;
}

/** Inside single quotes, every character except the single quote is literal. */
function quoteWord(text: string): string {
  return /^[\w./:*@=,+-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
