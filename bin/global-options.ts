/** Removes `--config FILE` and `--config=FILE`, so that the command can be found before the parser is loaded. */
export function withoutConfigOption(args: readonly string[]): string[] {
  return args.filter((word, index) => !/^--config(=|$)/.test(word) && args[index - 1] !== "--config");
}
