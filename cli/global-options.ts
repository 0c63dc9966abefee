/** Removes `--wide` and `--config FILE`, so that the command can be found before the parser is loaded. */
export function withoutGlobalOptions(args: readonly string[]): string[] {
  return args.filter((word, index) => !/^(--wide$|--config(=|$))/.test(word) && args[index - 1] !== "--config");
}
