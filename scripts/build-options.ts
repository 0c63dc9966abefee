import { join } from "node:path";

/** dockerode loads these for SSH and BuildKit, which dcos-net does not use. They would embed the checkout's path. */
const UNUSED_MODULES = /\/node_modules\/(?:docker-modem\/lib\/ssh|dockerode\/lib\/(?:session|buildkit))\.js$/;

/** This build of yaml is faster, and no environment variable makes it print the text that it parses. */
const YAML_MODULE = join(import.meta.dir, "../node_modules/yaml/browser/index.js");

const LIBRARIES: Bun.BunPlugin = {
  name: "libraries",
  setup(build) {
    build.onLoad({ filter: UNUSED_MODULES }, () => ({ contents: "module.exports = {};" }));
    build.onResolve({ filter: /^yaml$/ }, () => ({ path: YAML_MODULE }));
  },
};

/** Selects another architecture, and the Bun runtime for it. */
export type CrossTarget = Required<Pick<Bun.CompileBuildOptions, "target" | "executablePath">>;

/** For the reasons behind these options, see docs/internals/decisions.md#the-executable-is-machine-code. */
export function selectBuildOptions(outfile: string, cross?: CrossTarget): Omit<Bun.BuildConfig, "entrypoints"> {
  const compile = {
    outfile,
    // A program that runs as root must not load settings or code from its working directory.
    autoloadDotenv: false,
    autoloadBunfig: false,
    autoloadTsconfig: false,
    autoloadPackageJson: false,
  };
  const plugins = [LIBRARIES];
  // The agent parses packets as root, so no index check may depend on a proof by the compiler.
  if (cross === undefined) return { plugins, compile: { ...compile, aot: true, aotHarden: "bounds-checks" } };
  return {
    plugins,
    compile: { ...compile, ...cross },
    bytecode: true,
    format: "esm",
    minify: true,
    // Bun reads the embedded source maps only to format a stack trace.
    sourcemap: "linked",
    // A plugin call loads only the code that it needs.
    splitting: true,
  };
}
