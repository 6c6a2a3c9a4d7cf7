/**
 * Checks that the command after `--` can be run, before Titan takes a lock or a job for it. Looks
 * for its program as a shell does.
 */
import { accessSync, closeSync, constants, openSync, readSync, statSync } from "node:fs"
import { delimiter, join } from "node:path"
import { CommandFailed, usageError } from "./ExitCodes.ts"
import type { Opened } from "./settings/Sources.ts"

/** The exit codes that shells use for a program that they can't run or can't find. */
export const notExecutable = 126
export const notFound = 127

type Found = "executable" | "not executable" | "missing"

const look = (path: string): Found => {
  try {
    if (!statSync(path).isFile()) return "not executable"
  } catch {
    return "missing"
  }
  try {
    accessSync(path, constants.X_OK)
    return "executable"
  } catch {
    return "not executable"
  }
}

/** The number of bytes that Linux reads of a script's `#!` line. This module reads no more. */
const lineBytesMax = 256

/**
 * Returns the interpreter that a script names in its `#!` line, or `undefined`. If the line ends as
 * on Windows, the carriage return stays in the name, because the operating system also takes it for
 * part of the name.
 */
const findInterpreter = (path: string): string | undefined => {
  try {
    const file = openSync(path, "r")
    try {
      const beginning = Buffer.alloc(lineBytesMax)
      const [line = ""] = beginning.toString("latin1", 0, readSync(file, beginning)).split("\n")
      return /^#![ \t]*([^ \t]+)/.exec(line)?.[1]
    } finally {
      closeSync(file)
    }
  } catch {
    // A program may be executable without being readable, so a failed read is no error.
    return undefined
  }
}

/**
 * Returns an explanation if the interpreter in a script's first line is missing, or `undefined`.
 * The system would only report ENOENT, as if the script itself were missing.
 */
const checkScript = (path: string): string | undefined => {
  const interpreter = findInterpreter(path)
  if (interpreter === undefined || look(interpreter) !== "missing") return undefined
  return interpreter.endsWith("\r")
    ? "because its lines end as on Windows; convert it with dos2unix, or sed -i 's/\\r$//'"
    : `because its first line names ${JSON.stringify(interpreter)}, which does not exist`
}

/** Returns the error for a program that can't be run, or `undefined`. */
export const executableProblem = (program: string, path = process.env["PATH"] ?? ""): CommandFailed | undefined => {
  // Fail early if Node forbids child processes. Otherwise `titan queue work` would take every job
  // and fail it, until the job has no attempts left.
  if (process.permission?.has("child") === false) {
    const message = `${JSON.stringify(program)} was not run, because node --permission needs --allow-child-process`
    return new CommandFailed({ exitCode: notExecutable, message, tag: "NotExecutable" })
  }
  const places = program.includes("/") ? [program] : path.split(delimiter).map((folder) => join(folder || ".", program))
  const found = program === "" ? [] : places.map(look)
  const name = JSON.stringify(program)
  const file = places[found.indexOf("executable")]
  if (file !== undefined) {
    const problem = checkScript(file)
    return problem === undefined
      ? undefined
      : new CommandFailed({ exitCode: notExecutable, message: `${name} was not run, ${problem}`, tag: "NotExecutable" })
  }
  return found.includes("not executable")
    ? new CommandFailed({
      exitCode: notExecutable,
      message: `${name} was not run, because it is not an executable file`,
      tag: "NotExecutable"
    })
    : new CommandFailed({
      exitCode: notFound,
      message: `${name} was not run, because there is no such ${program.includes("/") ? "file" : "program in PATH"}${
        /\s/.test(program) ? "; if it has arguments, write them without quotes around the whole command" : ""
      }`,
      tag: "CommandNotFound"
    })
}

/**
 * Returns an error if one of the arguments `names` is missing before `--`, as in
 * `titan lock -- ./run.sh`. The parser then takes the first word of the command for that argument,
 * so `given.command` is shorter than the words after `--`.
 */
export const missingArgument = (
  called: string,
  names: ReadonlyArray<string>,
  given: { readonly command: ReadonlyArray<string> },
  { command: words = [] }: Opened
): CommandFailed | undefined =>
  words.length > given.command.length
    ? usageError(`${names.join(" or ")} is missing before --; write titan ${called} ${names.join(" ")} -- COMMAND`)
    : undefined
