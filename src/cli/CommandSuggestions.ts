/**
 * Adds "Did you mean this?" to usage errors: Titan's name for a command or flag of etcdctl or
 * redis-cli, or the `--` that is missing before a command to run.
 */
import type * as CliError from "effect/cli/CliError"

const suggestions: Readonly<Record<string, string>> = {
  "titan del": "titan delete",
  "titan rm": "titan delete",
  "titan set": "titan put",
  "titan compaction": "titan compact",
  "titan endpoint": "titan status",
  "titan move-leader": "titan transfer-leader",
  "titan lease timetolive": "titan lease list LEASE",
  "titan get --rev": "--revision",
  "titan get --keys-only": "titan list PREFIX --keys-only",
  "titan get --count-only": "titan list PREFIX --count",
  "titan get --limit": "titan list PREFIX --limit",
  "titan get --write-out": "--json",
  "titan get -w": "--json",
  "titan list --prefix": "titan list PREFIX",
  "titan export --prefix": "titan export PREFIX",
  "titan elect --listen": "--list",
  "titan elect -l": "--list",
  "titan watch --prefix": "titan watch PREFIX",
  "titan watch --rev": "--from",
  "titan watch --prev-kv": "--previous"
}

const typedIn = (error: CliError.CliError): string | undefined => {
  if (error._tag === "UnknownSubcommand") return [...error.parent ?? [], error.subcommand].join(" ")
  return error._tag === "UnrecognizedOption" ? [...error.command ?? [], error.option].join(" ") : undefined
}

/** Commands that run another command, whose flags belong after `--`. */
const runners = new Set(["titan lock", "titan elect", "titan watch"])

/**
 * Returns the message of a usage error. Adds a suggestion if the user typed a command or flag of
 * etcdctl or redis-cli, or left out the `--` before a command to run.
 */
export const withSuggestion = (error: CliError.CliError, hasSeparator: boolean): string => {
  const called = error._tag === "UnrecognizedOption" ? error.command?.join(" ") ?? "" : ""
  // A long flag that resembles one of Titan's is probably a typo, and not a flag of the command to
  // run. Short flags never count as typos, because any two of them resemble each other.
  const isTypo = error._tag === "UnrecognizedOption" && error.option.startsWith("--") && error.suggestions.length > 0
  const isOfOther = !hasSeparator && runners.has(called) && !isTypo
  const suggestion = suggestions[typedIn(error) ?? ""] ?? (isOfOther ? `${called} NAME -- COMMAND` : undefined)
  if (suggestion === undefined) return error.message
  return `${error.message.split("\n", 1)[0]}\n\n  Did you mean this?\n    ${suggestion}`
}
