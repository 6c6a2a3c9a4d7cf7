/**
 * Bundles the command line into two scripts, because loading hundreds of modules takes most of a
 * command's time: `dist/cli/titan.cjs` has all commands, and `dist/cli/short.cjs` the short ones.
 * `dist/main.js` chooses between them.
 *
 * Also bundles the parts of `@effect/platform-node` that Titan uses into its own modules.
 */
import { globSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { build, type BuildOptions, type Plugin } from "rolldown"
import { checks, lazyModules, licenses, sourceMaps, withMap, withoutNativeMasks } from "./bundlePlugins.ts"

const dist = join(import.meta.dirname, "../dist")

/**
 * Replaces `ProgramSource.js` by the text of the program that runs SQLite, before anything bundles
 * it. A path would be wrong once a user has bundled Titan again, or installed another version.
 */
const embedSqlProgram = async (): Promise<void> => {
  const { output: [program] } = await build({
    input: join(dist, "features/sql/process/main.js"),
    platform: "node",
    logLevel: "warn",
    checks,
    write: false,
    output: { format: "cjs", strict: true, codeSplitting: false, comments: false }
  })
  const foreign = program.moduleIds.find((id) => !id.startsWith(dist) && !id.startsWith("\0"))
  if (foreign !== undefined) throw new Error(`the processes of SQLite must load no packages, but import ${foreign}`)
  const path = join(dist, "features/sql/server/ProgramSource.js")
  writeFileSync(path, `export const source = ${JSON.stringify(program.code)}\n`)
  rmSync(`${path}.map`)
}

await embedSqlProgram()

await build({
  input: join(dist, "main.js"),
  platform: "node",
  logLevel: "warn",
  checks,
  // Only a build without the scripts loads this module.
  external: [/[\\/]Titan\.js$/],
  plugins: [sourceMaps],
  output: { ...withMap, dir: dist, chunkFileNames: "cli/chunks/[name].js", comments: false }
})

/** Fills the list of `OtherVariables.ts` with the settings of all subcommands. */
const otherVariables: Plugin = {
  name: "otherVariables",
  async load(id) {
    if (id !== join(dist, "cli/settings/OtherVariables.js")) return undefined
    const [{ loadAll }, { all }] = await Promise.all(
      ["Commands", "settings/Setting"].map((name) => import(join(dist, `cli/${name}.js`)))
    )
    await loadAll()
    const variables = all().map(({ variable }: { readonly variable: string }) => variable)
    return { code: `export const variables = ${JSON.stringify(variables)}`, map: { mappings: "" } }
  }
}

/** `CompiledScript.ts` reads scripts as ASCII, because Node reads and keeps such text faster. */
const onlyAscii: Plugin = {
  name: "onlyAscii",
  generateBundle(_, bundle) {
    for (const part of Object.values(bundle)) {
      const found = part.type === "chunk" ? /[^\0-\x7f].{0,80}/.exec(part.code) : null
      if (found !== null) this.error(`${part.fileName} must be in ASCII; write this with an escape: ${found[0]}`)
    }
  }
}

/** Returns the options for a script that `CompiledScript.ts` runs. */
const script = (input: string, name: string, plugins: ReadonlyArray<Plugin> = []): BuildOptions => ({
  input: join(dist, input),
  platform: "node",
  logLevel: "warn",
  // Effect reads `import.meta.env`, which Node doesn't have.
  checks: { ...checks, emptyImportMeta: false },
  plugins: [lazyModules, ...plugins, sourceMaps, onlyAscii],
  transform: withoutNativeMasks,
  output: {
    ...withMap,
    dir: join(dist, "cli"),
    entryFileNames: `${name}.cjs`,
    // The hash keeps a running server from reading the map of a version that was installed later.
    sourcemapFileNames: `${name}-[hash].cjs.map`,
    format: "cjs",
    strict: true,
    codeSplitting: false,
    comments: false,
    // Each start reads and hashes the whole script. Functions keep their names for stack traces.
    minify: {
      mangle: { toplevel: true, keepNames: true },
      compress: true,
      codegen: { removeWhitespace: true, asciiOnly: true }
    }
  }
})

// Settings files need all subcommands, so this script never reads one.
await build({ ...script("cli/Short.js", "short", [otherVariables]), external: [/SettingsFile/] })

await build(script("cli/Titan.js", "titan", [licenses("licenses.txt")]))

const platform = join(dist, "layers/http/platform")

/** The original calls `createRequire(__filename)`, which throws under `node --eval`. */
const platformHttp: Plugin = {
  name: "platformHttp",
  load: (id) =>
    /platform-node[\\/]dist[\\/]internal[\\/]http\.js$/.test(id)
      ? ["http", "https"].map((name) => `export const ${name} = /*#__PURE__*/ process.getBuiltinModule("node:${name}")`)
        .join("\n")
      : undefined
}

// `@effect/platform-node` is no dependency, because npm would install `effect` and a Redis client
// with it.
await build({
  input: globSync("*.js", { cwd: platform }).map((name) => join(platform, name)),
  platform: "node",
  logLevel: "warn",
  checks,
  external: [/^effect(?:\/|$)/, "ws", /\/Undici\.js$/],
  treeshake: { moduleSideEffects: false },
  plugins: [platformHttp, licenses("licenses.txt")],
  output: { dir: platform, chunkFileNames: "chunks/[name].js", comments: { annotation: true, jsdoc: false } }
})

// These maps describe the modules that the bundles have replaced.
for (const name of globSync("*.js.map", { cwd: platform })) rmSync(join(platform, name))
