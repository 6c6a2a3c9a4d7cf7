/**
 * Translates the stack traces of a bundled script to lines in `src`. Node applies source maps only
 * to the modules that it loads itself.
 *
 * Reading a source map blocks the process for so long that a leader could lose its leadership. So
 * the map is read only after a crash, unless Node runs with `--enable-source-maps`.
 */
import type { SourceMap } from "node:module"

type Translate = (text: string) => string

/**
 * The function that translates traces is stored on `globalThis`, because `main.js` and each bundled
 * script have their own copy of this module and must share it.
 */
const key = Symbol.for("titan/cli/StackTraces")
const shared = globalThis as { [key]?: Translate }

/** Returns `undefined` if the map is unreadable, or an upgrade has removed it. */
const readMap = (path: string): SourceMap | undefined => {
  try {
    const text = process.getBuiltinModule("node:fs").readFileSync(path, "utf8")
    return new (process.getBuiltinModule("node:module").SourceMap)(JSON.parse(text))
  } catch {
    return undefined
  }
}

const translator = (script: string, mapName: string): Translate => {
  const { join } = process.getBuiltinModule("node:path")
  let map: SourceMap | undefined
  const locate = (position: string, line: string, column: string): string => {
    map = map ?? readMap(join(script, "..", mapName))
    const entry = map?.findEntry(Number(line) - 1, Number(column) - 1)
    // Keep a position that the map doesn't trace to a source file, as in the code of other
    // packages.
    if (entry === undefined || !("originalSource" in entry) || !entry.originalSource) return position
    return `${join(script, "..", entry.originalSource)}:${entry.originalLine + 1}:${entry.originalColumn + 1}`
  }
  return (text) => text.replace(new RegExp(`${RegExp.escape(script)}:(\\d+):(\\d+)`, "g"), locate)
}

/** Replaces each position in the bundled script that a text mentions by its position in `src`. */
export const toSources: Translate = (text) => shared[key]?.(text) ?? text

/** Ends the process as Node would, but without printing the minified line that has thrown. */
const reportUncaught = (error: unknown): void => {
  const isHandled = process.listenerCount("uncaughtException") > 0 || process.hasUncaughtExceptionCaptureCallback()
  // Leave the error to Node if a handler exists, or if a diagnostic report is wanted. Node writes
  // that report only if it ends the process itself.
  if (isHandled || process.report?.reportOnUncaughtException) return
  const trace = toSources(process.getBuiltinModule("node:util").inspect(error))
  process.stderr.write(`${trace}\n\nNode.js ${process.version}\n`)
  process.exit(1)
}

/**
 * Translates stack traces with the source map `mapName`, which is in the same folder as `script`. A
 * later call replaces the script and the map.
 */
export const install = (script: string, mapName: string): void => {
  const isInstalled = key in shared
  shared[key] = translator(script, mapName)
  if (isInstalled) return
  process.on("uncaughtExceptionMonitor", reportUncaught)
  const format = Error.prepareStackTrace
  if (process.sourceMapsEnabled && format !== undefined) {
    Error.prepareStackTrace = (error, frames) => toSources(format(error, frames))
  }
}
