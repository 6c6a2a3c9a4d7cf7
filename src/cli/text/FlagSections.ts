/** Divides a long list of flags in `--help` into sections, which Effect's formatter can't do. */
import * as CliOutput from "effect/cli/CliOutput"
import type { FlagDoc, HelpDoc } from "effect/cli/HelpDoc"
import { TerminalCapabilities } from "effect/cli/TerminalCapabilities"
import * as Console from "effect/Console"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"

/**
 * An annotation for a command. Its value is a function that maps a flag's name to the title of the
 * flag's section.
 */
export const SectionOf = Context.Reference<(flag: string) => string>("titan/cli/SectionOf", {
  defaultValue: () => () => "Flags"
})

/**
 * Groups the flags by section. The sections are in the order in which they first occur in `flags`.
 */
export const divide = <F extends { readonly name: string }>(
  flags: ReadonlyArray<F>,
  sectionOf: (flag: string) => string
): ReadonlyArray<readonly [title: string, flags: ReadonlyArray<F>]> =>
  [...new Set(flags.map(({ name }) => sectionOf(name)))]
    .map((title) => [title, flags.filter(({ name }) => sectionOf(name) === title)])

const format = (help: HelpDoc, formatter: CliOutput.Formatter): string => {
  const { annotations } = help
  /**
   * Returns the table of these flags as the help shows it. To get that, it formats a help text that
   * has nothing but the flags, and drops the first paragraph, which is about usage.
   */
  const tableOf = (flags: ReadonlyArray<FlagDoc>): string =>
    formatter.formatHelpDoc({ description: "", usage: "", annotations, flags }).split("\n\n").slice(1).join("\n\n")
  const sections = divide(help.flags, Context.get(annotations, SectionOf))
    .map(([title, flags]) => tableOf(flags).replace("FLAGS", title.toUpperCase()))
  return formatter.formatHelpDoc(help).replace(tableOf(help.flags), () => sections.join("\n\n"))
}

export const printHelp = (help: HelpDoc): Effect.Effect<void> =>
  Effect.flatMap(
    TerminalCapabilities,
    ({ canColor }) => Console.log(format(help, CliOutput.defaultFormatter({ colors: canColor })))
  )
