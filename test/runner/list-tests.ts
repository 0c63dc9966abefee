import Mocha from "mocha";

// Prints the full title of every test in mocha files, without running them: bun test/runner/list-tests.ts FILE...

const mocha = new Mocha();
for (const file of process.argv.slice(2)) mocha.addFile(file);
await mocha.loadFilesAsync();
const titles: string[] = [];
mocha.suite.eachTest((test) => titles.push(`${test.fullTitle()}\n`));
await Bun.write(Bun.stdout, titles.join(""));
process.exit(0);
