#!/usr/bin/env node
/**
 * The `titan` program. Checks the version of Node before it loads any module that an old version
 * can't run.
 */
import * as CompiledScript from "./cli/CompiledScript.ts"
import * as ShortCommands from "./cli/ShortCommands.ts"

/** Deno and Bun state a version of Node too, which says little about them. */
const isNode = !("Deno" in globalThis || "Bun" in globalThis)

/**
 * Returns the directory that caches compiled code, or `undefined` if there is no safe one. The
 * cache matters because compiling takes a third of a short command's time. The directory must
 * belong to the user, because anyone who can write to it decides what this process runs.
 */
const cacheDirectory = (): string | undefined => {
  // `getBuiltinModule` loads less code than an `import` of the same module. It is called here,
  // after the version check, because old versions of Node lack it.
  const { existsSync, mkdirSync, statSync } = process.getBuiltinModule("node:fs")
  const { isAbsolute, join } = process.getBuiltinModule("node:path")
  const { HOME, XDG_CACHE_HOME } = process.env
  const base = XDG_CACHE_HOME || HOME || ""
  if (!isAbsolute(base)) return undefined
  const parent = XDG_CACHE_HOME || join(base, ".cache")
  const directory = join(parent, "titan")
  const isForeign = (path: string): boolean => process.getuid !== undefined && statSync(path).uid !== process.getuid()
  try {
    // Under `sudo`, `HOME` may still be a user's home. That user must not decide what root runs.
    if (isForeign(base)) return undefined
    // Create the directories here. Node's compile cache would create them itself, but it loops
    // forever if `mkdir` fails with ENOENT, as it does in `/proc` and in automounted home
    // directories.
    for (const path of [parent, directory]) if (!existsSync(path)) mkdirSync(path, { mode: 0o700 })
    // If the home is a shared directory such as `/tmp`, another user may have created the cache, so
    // check its owner and permissions. Windows has no such permission bits.
    const isShared = process.getuid !== undefined && (statSync(directory).mode & 0o022) !== 0
    return isShared || isForeign(directory) ? undefined : directory
  } catch {
    return undefined
  }
}

/**
 * Runs the command from `short.cjs`, a small bundle that starts fast, because it has only a few
 * short-lived commands (`ShortCommands`). Returns false if the command needs the whole program, or
 * if the build has no such bundle.
 */
const runShort = (args: ReadonlyArray<string>, directory: string | undefined): boolean => {
  const path = `${import.meta.dirname}/cli/short.cjs`
  if (!ShortCommands.areEnough(args, process.env) || !process.getBuiltinModule("node:fs").existsSync(path)) return false
  const cache = directory && `${directory}/${ShortCommands.codeKind(args)}-${process.version}-${process.arch}`
  const { exports, keepCode } = CompiledScript.run(path, cache)
  const isRunning = (exports as typeof import("./cli/Short.ts")).run(args)
  if (isRunning) keepCode?.()
  return isRunning
}

/**
 * Runs any command from `titan.cjs`, the bundle of the whole program. Returns false if the build
 * has no such bundle.
 *
 * The bundle is read once, and evaluates each module when it is first needed. So a running server
 * reads no more code from the disk, where an upgrade may have replaced it.
 */
const runWhole = (args: ReadonlyArray<string>, directory: string | undefined): boolean => {
  const path = `${import.meta.dirname}/cli/titan.cjs`
  if (!process.getBuiltinModule("node:fs").existsSync(path)) return false
  const isServer = /^(?:serve$|--config)/.test(args[0] ?? "serve")
  const v8 = isServer && isNode ? process.getBuiltinModule("node:v8") : undefined
  const runtime = `${process.version}-${process.arch}`
  // V8 accepts cached code only if it was compiled with the same V8 options. `titan dev` starts
  // servers with other options, so the name of a server's cache includes V8's tag for its options.
  const name = v8 === undefined ? `other-${runtime}` : `serve-${runtime}-${v8.cachedDataVersionTag()}`
  const { exports, keepCode } = CompiledScript.run(path, isNode ? directory && `${directory}/${name}` : undefined)
  const { main } = exports as typeof import("./cli/Titan.ts")
  if (!isServer) keepCode?.()
  main(args, () => {
    if (keepCode === undefined || v8 === undefined) return
    // `keepCode` writes a server's compiled code to the cache only at exit, because the write would
    // block a leader long enough to risk an election. This flag keeps V8 from discarding the
    // startup code before then.
    v8.setFlagsFromString("--no-flush-bytecode")
    process.once("exit", () => v8.setFlagsFromString("--flush-bytecode"))
    keepCode()
  })
  return true
}

const [major = 0, minor = 0] = process.versions.node.split(".").map(Number)

if (isNode && (major < 26 || (major === 26 && minor < 1))) {
  process.stderr.write(
    `titan needs Node 26.1 or later, but this is ${process.versions.node}: install a later version\n`
  )
  process.exitCode = 2
} else if (process.argv[2] === "--guard-command") {
  // This process is a watchdog: it ends the commands that `titan lock` or a queue worker has
  // started, if that parent is killed or paused. It loads only its own module, so that it starts
  // fast.
  const { run } = await import("./cli/coordination/child/Watchdog.ts")
  run()
} else {
  // A server must survive SIGHUP, which `systemctl reload` may send before the modules below are
  // loaded. For all other commands, SIGHUP still ends the process.
  const [command = "serve"] = process.argv.slice(2)
  if (command === "serve" || command.startsWith("-")) process.on("SIGHUP", () => {})
  const directory = cacheDirectory()
  const args = process.argv.slice(2)
  if (!runShort(args, directory) && !runWhole(args, directory)) {
    // Deno lacks `enableCompileCache`.
    if (directory !== undefined) process.getBuiltinModule("node:module").enableCompileCache?.(directory)
    const { main } = await import("./cli/Titan.ts")
    main(args)
  }
}
