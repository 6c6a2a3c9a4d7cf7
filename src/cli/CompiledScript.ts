/**
 * Runs a script with the code that V8 compiled for it in an earlier run. Node's own compile cache
 * keeps only what V8 compiles before a script runs. V8 compiles most functions when they are first
 * called, and that takes a fifth of a short command's time.
 *
 * This module gets Node's modules with `process.getBuiltinModule`, to start faster. An `import`
 * reads every export of a module, and so also loads the parts that Node would load lazily.
 */
import type { Script } from "node:vm"
import * as StackTraces from "./StackTraces.ts"

/** The length of a SHA-256 digest in bytes. */
const digestBytes = 32

/**
 * Returns a digest of the script together with its compiled code. V8's own check accepts code that
 * is damaged, or was compiled from another script of the same length, and would run it.
 */
const computeDigest = (source: Uint8Array, code: Uint8Array): Buffer =>
  process.getBuiltinModule("node:crypto").createHash("sha256").update(source).update(code).digest()

const read = (cache: string, source: Uint8Array): Buffer | undefined => {
  try {
    const bytes = process.getBuiltinModule("node:fs").readFileSync(cache)
    const code = bytes.subarray(digestBytes)
    return computeDigest(source, code).equals(bytes.subarray(0, digestBytes)) ? code : undefined
  } catch {
    return undefined
  }
}

/**
 * The cache files of another version of Node are kept for 30 days after they were written, because
 * that version may still be in use.
 */
const otherVersionMsMax = 30 * 24 * 3_600_000

/**
 * Removes the old code of other versions of Node, because each upgrade leaves megabytes behind. The
 * pattern matches the cache files that `main.ts` names, and those of Node's own compile cache.
 */
const removeOutdated = (directory: string): void => {
  const { readdirSync, rmSync, statSync } = process.getBuiltinModule("node:fs")
  for (const name of readdirSync(directory)) {
    const [, version, arch] = /^(?:[a-z]+-)?(v\d+\.\d+\.\d+)-(\w+)/.exec(name) ?? []
    if (arch !== process.arch || version === process.version) continue
    const path = `${directory}/${name}`
    if (Date.now() - statSync(path).mtimeMs > otherVersionMsMax) rmSync(path, { recursive: true, force: true })
  }
}

/** Replaces the file as a whole, because other commands may read or write it at the same time. */
const write = (cache: string, source: Uint8Array, code: Uint8Array): void => {
  const { renameSync, rmSync, writeFileSync } = process.getBuiltinModule("node:fs")
  const written = `${cache}.${process.pid}`
  try {
    writeFileSync(written, Buffer.concat([computeDigest(source, code), code]), { mode: 0o600 })
    renameSync(written, cache)
    removeOutdated(process.getBuiltinModule("node:path").dirname(cache))
  } catch {
    // The cache only saves time, so a command that can't write it has not failed.
    try {
      rmSync(written, { force: true })
    } catch {
      // Ignore this error too. If the directory can't be used, no temporary file was created.
    }
  }
}

const keeper = (cache: string, source: Uint8Array, script: Script) => (): void => {
  process.once("exit", (exitCode) => {
    if (exitCode === 0) write(cache, source, script.createCachedData())
  })
}

/** A script that has run. */
export interface CompiledScript {
  readonly exports: unknown
  /**
   * Writes the compiled code to the cache when the process exits with code 0. The cache gets only
   * the functions that this run has compiled, so call this only in a typical run. It is `undefined`
   * if there is no cache, or if the cache has the code already.
   */
  readonly keepCode: (() => void) | undefined
}

/**
 * Runs the CommonJS script at `path`. The script must be ASCII, and may load only Node's built-in
 * modules. Uses the compiled code in the file `cache`, if there is one.
 */
export const run = (path: string, cache: string | undefined): CompiledScript => {
  const source = process.getBuiltinModule("node:fs").readFileSync(path)
  const cachedData = cache === undefined ? undefined : read(cache, source)
  const { Script } = process.getBuiltinModule("node:vm")
  // The script's last line is `//# sourceMappingURL=NAME`, so its source map's name follows the
  // last "=".
  StackTraces.install(path, source.toString("latin1", source.lastIndexOf("=") + 1).trim())
  const script = new Script(`(function(exports,require,__filename,__dirname){\n${source.toString("latin1")}\n})`, {
    filename: path,
    lineOffset: -1,
    cachedData
  })
  const exports = {}
  const folder = process.getBuiltinModule("node:path").dirname(path)
  script.runInThisContext()(exports, process.getBuiltinModule, path, folder)
  const isKept = cachedData !== undefined && script.cachedDataRejected !== true
  return { exports, keepCode: cache === undefined || isKept ? undefined : keeper(cache, source, script) }
}
