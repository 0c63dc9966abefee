import { type Statement, textStatement } from "./syntax.ts";

/**
 * Passes on nft syntax that dcos-net has not written: an operator's condition for a host port, or a rule in a record
 * that the builder cannot reproduce. The caller must have rejected `;` and line breaks. `make check` limits the callers.
 */
export function externalSyntax(text: string): Statement {
  return textStatement(text);
}
