/** Names and labels are user input, which must not move the cursor or reverse the line on the operator's terminal. */
export function escapeControls(text: string): string {
  return text.replace(/\p{Cc}|\p{Bidi_Control}/gu, "?");
}
