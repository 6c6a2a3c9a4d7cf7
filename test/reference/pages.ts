/** Generates pages of docs/reference from the definitions that the program itself uses. */
import * as NodeServices from "@effect/platform-node/NodeServices"
import * as CliOutput from "effect/cli/CliOutput"
import * as Command from "effect/cli/Command"
import * as Completions from "effect/cli/Completions"
import type { FlagDoc, HelpDoc } from "effect/cli/HelpDoc"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { readFileSync } from "node:fs"
import { loadAll } from "../../src/cli/Commands.ts"
import { exitCodes, runnerExitCodes } from "../../src/cli/ExitCodes.ts"
import { sectionOf } from "../../src/cli/server/SettingFlags.ts"
import * as Setting from "../../src/cli/settings/Setting.ts"
import { divide } from "../../src/cli/text/FlagSections.ts"
import { titan } from "../../src/cli/Titan.ts"
import * as Options from "../../src/layers/kv/model/OperationOptions.ts"
import * as HttpOptions from "../../src/server/api/store/HttpOptions.ts"
import { counterparts } from "../../src/server/etcd/Errors.ts"
import * as ValidValues from "../../src/server/settings/ValidValues.ts"
import * as ErrorTable from "../../src/services/errors/ErrorTable.ts"
import { version } from "../../src/services/status/ServerStatus.ts"
import { childPrograms } from "./childPrograms.ts"

const generated =
  "<!-- Generated from the code by `npm run docs:settings`, and checked by a test: change the code instead. -->"

const cell = (text: string): string => text.replaceAll("|", "\\|").replaceAll("<", "&lt;")

const code = (text: string): string => text === "" ? "" : `\`${text.replaceAll("|", "\\|")}\``

const table = (heading: ReadonlyArray<string>, rows: ReadonlyArray<ReadonlyArray<string>>): string =>
  [heading, heading.map(() => "---"), ...rows].map((row) => `| ${row.join(" | ")} |`).join("\n")

const root = titan(await loadAll())

const commands = Completions.fromCommand(root)

/** Returns the names of a command's flags, in its order. */
const flagsOf = (name: string): ReadonlyArray<string> =>
  commands.subcommands.find((command) => command.name === name)?.flags.map((flag) => flag.name) ?? []

const typeOf = ({ type }: Setting.Setting): string =>
  type.choices?.map(code).join(", ") ??
    {
      text: "text",
      number: "whole number",
      size: "size",
      switch: "on or off",
      word: "",
      list: "list",
      file: "file",
      directory: "directory",
      secret: "secret"
    }[
      type.kind
    ]

const defaultOf = (setting: Setting.Setting): string => {
  if (setting.type.kind === "switch") return setting.default === true ? "on" : "off"
  return setting.otherwise === undefined ? code(String(setting.default ?? "")) : cell(setting.otherwise)
}

/** Returns the unit of a number or of a range of times, and an empty text for other settings. */
const findUnit = ({ name, type }: Setting.Setting): string =>
  type.kind === "number" || type.kind === "size" || name.endsWith("-ms") ? ValidValues.unitOf(name) : ""

const rowOf = (setting: Setting.Setting): ReadonlyArray<string> => [
  setting.hasFlag ? code(`--${setting.name}`) : "",
  code(setting.variable),
  code(setting.key ?? ""),
  typeOf(setting),
  defaultOf(setting),
  findUnit(setting),
  cell(setting.meaning)
]

const settingsTable = (settings: ReadonlyArray<Setting.Setting>): string =>
  table(["flag", "variable", "in files", "type", "default", "unit", "meaning"], settings.map(rowOf))

/** Generates docs/reference/settings.md. */
export const settingsPage = (): string => {
  const ofServers = flagsOf("serve")
  const ofDev = flagsOf("dev")
  const everywhere = (setting: Setting.Setting) => setting.key === undefined
  // The order of the declarations depends on the order in which the process has loaded them.
  const all = Setting.all().toSorted((a, b) => a.name < b.name ? -1 : 1)
  const ofServer = ofServers.flatMap((name) => Setting.named(name) ?? []).filter((one) => !everywhere(one))
  const alsoOfDev = ofServer.filter(({ name }) => ofDev.includes(name) && name !== "data-dir").map(({ name }) =>
    code(`--${name}`)
  )
  return `${generated}

# Settings

Each setting comes from the first of these places that has it:

1. the flag on the command line
2. the variable \`TITAN_…\`
3. the file of \`--config\`
4. the default

A server refuses to start if a variable looks like a misspelling of an unset setting that protects its data, as \`TITAN_BACKUP_PATH\` does.

\`titan serve --print-config\` prints all settings of a server with their origins, checks them and the files that they name, and exits.
It opens no port and no data directory. Its output is a valid file for \`--config\`. When a server starts, it logs all settings that are not defaults, with their origins; \`--log-level debug\` adds the defaults.

Save all text files for Titan as UTF-8, with or without a byte-order mark. That includes settings, tokens, certificates and SQL. Titan refuses other encodings, such as the UTF-16 that \`>\` writes in Windows PowerShell.

A size is a number of bytes, or has a unit, as in \`64MB\` or \`1.5GiB\`. kB, MB, GB and TB are powers of 1000, and KiB, MiB, GiB and TiB powers of 1024. Files and the options of programs take a size with a unit as text: \`"64MB"\`.

## Servers

Settings of \`titan serve\`, and of \`titan\` without a command. Every cluster needs the first section, and one on several machines also the second. The others are optional.

${divide(ofServer, sectionOf).map(([title, settings]) => `### ${title}\n\n${settingsTable(settings)}`).join("\n\n")}

### Other ways to run a server

\`titan dev\` also accepts these and passes them to each of its servers: ${alsoOfDev.join(", ")}.

In a program, \`Server.layerConfig\` reads the variables of the server's settings, \`TITAN_TOKEN\` and \`TITAN_TOKEN_FILE\` from \`Config\`. \`TITAN_CONFIG\`, \`TITAN_LOG_FORMAT\`, \`TITAN_LOG_LEVEL\` and \`TITAN_OTLP_ENDPOINT\` have no effect there. A program refuses the same misspellings as a server, and ignores other unknown variables without a warning.

## Commands that talk to a cluster

They also accept \`--token-file\`.

${settingsTable(all.filter((one) => !everywhere(one) && !ofServers.includes(one.name)))}

## Not in files

${settingsTable(all.filter(everywhere))}

## Files

The extension decides the format: \`.yaml\` and \`.yml\` are YAML, \`.json\` is JSON, and all others are TOML. The same settings in each format:

\`\`\`toml
id = "n1"
data-dir = "/var/lib/titan"
peers = ["n1=http://127.0.0.1:7101"]
heartbeat-ms = 40
\`\`\`

\`\`\`yaml
id: n1
data-dir: /var/lib/titan
peers:
  - n1=http://127.0.0.1:7101
heartbeat-ms: 40
\`\`\`

\`\`\`json
{ "id": "n1", "data-dir": "/var/lib/titan", "peers": ["n1=http://127.0.0.1:7101"], "heartbeat-ms": 40 }
\`\`\`

Numbers, \`true\` and \`false\` may have quotes. Text needs them in TOML and JSON, and in YAML where it would be something else: \`id: 1\` is a number, \`id: "1"\` is text.

Servers and the commands that talk to them may share one file; each program reads only its own settings.

## Mistakes

These mistakes end a command with exit code 2 before it does anything:

- an unknown name in the file (the error suggests the nearest one), or a name that occurs twice
- a value of the wrong type, such as a number without quotes where text is expected
- a repeated flag that takes only one value
- an empty variable, unless it is a list: unset it instead
- a data directory, backup directory or archive whose path is in quotes, has a space or a comment at its end, begins with a space, \`~\` or \`$\`, or looks like a mistyped URL. It would become a folder in the wrong place. If a folder really has such a name, write it as \`./NAME/\`
- no data directory for a server, unless \`./titan-data\` exists. Only \`titan\` without arguments creates that folder, because a release that runs in a new working directory would start empty
- a variable that looks like a misspelling of \`TITAN_CONFIG\`, or of an unset setting that protects the data
- a server's tokens file as \`TITAN_TOKEN\` or \`--token-file\`, which are for the token of a client
- settings that do not work together: the error names both with their values and origins

Any other variable \`TITAN_…\` that is not a setting causes only a warning, on stderr or in the log of a server, because programs may share an environment. Variables that Kubernetes sets for a service named
\`titan\`, such as \`TITAN_SERVICE_HOST\` and \`TITAN_PORT\`, cause no warning.
`
}

interface Described {
  readonly path: ReadonlyArray<string>
  readonly help: HelpDoc
}

/** Returns the help of a command before it is formatted. */
const helpOf = Effect.fnUntraced(function*(path: ReadonlyArray<string>) {
  let help: HelpDoc | undefined
  const presenter = CliOutput.layerPresenter({
    present: (event) => Effect.sync(() => void (help = event._tag === "Help" ? event.helpDoc : undefined))
  })
  yield* Command.runWith(root, { version })([...path, "--help"]).pipe(Effect.provide([NodeServices.layer, presenter]))
  return help === undefined ? yield* Effect.die(new Error(`no help for ${path.join(" ")}`)) : help
})

const describe = (path: ReadonlyArray<string>): Effect.Effect<ReadonlyArray<Described>, unknown> =>
  Effect.gen(function*() {
    const help = yield* helpOf(path)
    const below = (help.subcommands ?? []).flatMap((group) => group.commands.map(({ name }) => [...path, name]))
    return [{ path, help }, ...(yield* Effect.forEach(below, describe)).flat()]
  })

const flagsTable = (flags: ReadonlyArray<FlagDoc>): string =>
  table(
    ["flag", "meaning"],
    flags.map(({ aliases, description, name, type }) => [
      [`--${name}${type === "boolean" ? "" : ` ${type}`}`, ...aliases].map(code).join(", "),
      cell(Option.getOrElse(description, () => ""))
    ])
  )

/** The flags of every command that talks to a cluster, which the page describes only once. */
const ofClients: ReadonlySet<string> = new Set(["endpoint", "timeout-ms", "json", "ca", "token-file"])

interface Told {
  readonly own: ReadonlyArray<FlagDoc>
  /** Sentences about the remaining flags. */
  readonly others: ReadonlyArray<string>
}

/** Subcommands that return the exit code of another command. */
const runners = new Set(["lock", "elect"])

/** Returns the flags of a command that need their own rows, and a summary of the others. */
const told = ({ help: { flags }, path }: Described, serve: HelpDoc | undefined): Told => {
  if (path.length === 0) return { own: [], others: [] }
  if (flags.some(({ name }) => name === "endpoint")) {
    return {
      own: flags.filter(({ name }) => !ofClients.has(name)),
      others: [
        `Also accepts [the flags of commands that talk to a cluster](#talking-to-a-cluster). Exit codes: ${
          runners.has(path.join(" ")) ? "those of the command, and [Titan's own](#exit-codes)" : "0 to 4"
        }.`
      ]
    }
  }
  const isOfServe = (flag: FlagDoc) =>
    path[0] !== "serve" &&
    serve?.flags.some(({ description, name }) =>
      name === flag.name && Option.getOrUndefined(description) === Option.getOrUndefined(flag.description)
    ) === true
  const same = flags.filter(isOfServe).map(({ name }) => code(`--${name}`))
  return {
    own: flags.filter((flag) => !isOfServe(flag)),
    others: [
      ...(same.length === 0 ? [] : [`Same as for \`titan serve\`: ${same.join(", ")}.`]),
      "Exit codes: 0, 1 or 2."
    ]
  }
}

const sectionsOfServe = (flags: ReadonlyArray<FlagDoc>): ReadonlyArray<string> =>
  divide(flags, sectionOf).map(([title, some]) => `**${title}**\n\n${flagsTable(some)}`)

const section = (described: Described, serve: HelpDoc | undefined): string => {
  const { help, path } = described
  const args = (help.args ?? []).filter(({ description }) => Option.isSome(description))
  const examples = (help.examples ?? []).map(({ command, description }) =>
    `${description === undefined ? "" : `# ${description}\n`}${command}`
  )
  const isGroup = path.length > 0 && (help.subcommands ?? []).length > 0
  const { others, own } = isGroup ? { others: [], own: [] } : told(described, serve)
  return [
    `## ${["titan", ...path].join(" ")}`,
    `${cell(help.description)}${help.description.endsWith(".") ? "" : "."}`,
    ...(isGroup ? [] : [`\`\`\`text\n${help.usage}\n\`\`\``]),
    ...(args.length === 0 ? [] : [table(
      ["argument", "meaning"],
      args.map(({ description, name }) => [code(name), cell(Option.getOrElse(description, () => ""))])
    )]),
    ...(own.length === 0 ? [] : path[0] === "serve" ? sectionsOfServe(own) : [flagsTable(own)]),
    ...others,
    ...(examples.length === 0 ? [] : [`\`\`\`sh no-run\n${examples.join("\n\n")}\n\`\`\``])
  ].join("\n\n")
}

/** Generates docs/reference/cli.md. */
export const commandsPage = Effect.gen(function*() {
  const all = yield* describe([])
  const helpAt = (path: string) => all.find((one) => one.path.join(" ") === path)?.help
  const root = helpAt("")
  const get = helpAt("get")
  const codes = [
    ...exitCodes,
    [
      130,
      "interrupted by Ctrl-C or SIGTERM (129: by a closed terminal). Commands that run until a signal end with 0: `serve`, `dev`, `watch`, `lease keep-alive`, `cron`, `queue work`, `queue watch` and `elect`"
    ] as const
  ]
  return `${generated}

# Commands

\`titan\` is \`node dist/main.js\`. Results go to stdout, errors and logs to stderr. \`--help\` after any command prints its arguments, flags and examples. This page has the rules that commands share.

## Exit codes

${table(["code", "meaning"], codes.map(([exitCode, meaning]) => [String(exitCode), meaning]))}

\`machine call\` prints [a procedure's result](http.md#machines) as JSON, or its typed failure with code 3. It never repeats a command whose outcome is unknown. With code 2, nothing was done. A command ends with 1 if no server accepts its token, or if it trusts no server's certificate. \`status\`, \`watch\`, \`member list\`, \`member replace\`, \`machine drop\`, \`machine drop-consumer\`, \`transfer-leader\` and \`snapshot take\` end with 4 then, because they try every server and report that none answers.

\`machine drop NAME --yes\` [removes a machine](../change-machines.md#remove-a-machine), and waits up to \`--timeout-ms\` until every member can start without it. It ends with 3 if the drop is refused, and with 1 if the machine is dropped but a member still needs it. It is safe to repeat.

\`titan lock\` and \`titan elect\` return the exit code of the command that they run, and 128 plus the number of the signal that ended it. If a signal ends \`titan elect\`, \`titan cron\` or \`titan queue work\`, alone or together with the command, they end with 0. Except for 1 and 2, their own exit codes differ from the above, so that scripts can tell them apart:

${table(["code", "meaning"], runnerExitCodes.map(([exitCode, meaning]) => [String(exitCode), meaning]))}

With \`--json\`, an error is one line of JSON on stderr with \`exitCode\`, \`message\` and, for writes, \`outcome\`: \`not-applied\` or \`unknown\`. Warnings are such lines, too, with \`message\` and the \`_tag\` \`Warning\`.

## Flags of every command

${flagsTable([...(root?.flags ?? []), ...(root?.globalFlags ?? [])])}

Many flags are [settings](settings.md), which you can also set in variables and files.

A duration is a number with one of the units \`ms\`, \`s\`, \`min\`, \`h\` and \`d\`, such as \`10min\`. Words work too, as in \`"10 minutes"\`. Flags that end in \`-ms\` take a number of milliseconds.

## Talking to a cluster

${flagsTable((get?.flags ?? []).filter(({ name }) => ofClients.has(name)))}

${childPrograms}

## Cron on several machines

Put the same lines into the crontab of every machine. Cron searches only a few directories, so add those of \`titan\` and \`node\` to \`PATH\`. \`command -v titan node\` prints them:

\`\`\`text
PATH=/usr/local/bin:/usr/bin:/bin
TITAN_ENDPOINTS=http://10.0.0.1:7101,http://10.0.0.2:7101,http://10.0.0.3:7101
* * * * * titan lock report --once-per 1min --wait 50s -- /opt/make-report.sh
\`\`\`

One machine runs the command. The others wait, and do nothing once it has ended, even if it failed. If its machine dies before that, another one runs the command after \`--ttl\`. Give \`--once-per\` the time between two runs. A machine leaves the command out if cron called it less than half of this time before or after the last run, by the leader's clock. If its own clock differs from the leader's by half of this time or more, it doesn't run the command, and exits with code 1.

Always use \`--wait\` in a crontab. Without it, \`titan lock\` waits for as long as the cluster can't be reached, and cron starts more and more of them. If the command takes longer than \`--wait\`, the others give up with exit code 123. They print nothing, so cron sends no mail.

## Shell completions

\`\`\`sh no-run
titan --completions bash >> ~/.bashrc
titan --completions zsh > "\${fpath[1]}/_titan"
titan --completions fish > ~/.config/fish/completions/titan.fish
\`\`\`

The scripts complete commands, flags, files and fixed values. They do not call Titan, so create them again after an upgrade.
`
})

/** Generates the help of all commands as one page, for the website. */
export const helpPage = Effect.map(describe([]), (all) => {
  const serve = all.find(({ path }) => path.join(" ") === "serve")?.help
  const sections = all.map((one) => section(one, serve).replaceAll("](#", "](../reference/cli.md#"))
  return `# All commands\n\n${sections.join("\n\n")}\n`
})

const errorRow = ([tag, { etcd, exitCode, page, status, statusIf = {} }]: [string, ErrorTable.Row]) => {
  const ofEtcd = etcd === undefined ? undefined : counterparts[etcd]?.()
  return [
    `[${code(tag)}](${page.replace(/^errors\.md/, "")})`,
    [status, ...Object.entries(statusIf).map(([when, other]) => `${other} if ${code(when)}`)].join(", "),
    String(exitCode ?? 1),
    ofEtcd === undefined ? "" : `${ofEtcd.code} ${code(ofEtcd.message)}`
  ]
}

/** Generates the last section of docs/reference/errors.md, and keeps the text before it. */
const errorsPage = (): string => {
  const heading = "## Statuses and codes"
  const [written = ""] = readFileSync(new URL("../../docs/reference/errors.md", import.meta.url), "utf8").split(heading)
  return `${written.trimEnd()}

${heading}

${generated}

${
  table(
    ["error", "HTTP status", "exit code", "gRPC code and text on the etcd port"],
    Object.entries(ErrorTable.rows).map(errorRow)
  )
}

Other errors have the status 500. An error without a counterpart in etcd keeps its text there, with the code 3, or 14 during an upgrade. A put that keeps the value or the lease of a missing key answers 412 \`PreconditionFailed\` instead of \`KeyNotFound\`.
`
}

/** Only the table of the options of ranges is generated in this page. */
const httpPage = (): string => {
  const head = "| parameter | in a transaction | meaning |\n| --- | --- | --- |\n"
  const sorts = Options.sortProperties.map((name) => `\`${name}\``).join(", ")
  const rows = Object.entries(HttpOptions.range).map(([name, { parameter, text, type }]) =>
    `| \`${parameter}\` | \`${name}\` | ${text}${type === "sort" ? `. One of ${sorts}` : ""} |\n`
  )
  const [before, rest = ""] = readFileSync(new URL("../../docs/reference/http.md", import.meta.url), "utf8").split(head)
  return before + head + rows.join("") + rest.slice(rest.indexOf("| `order` |"))
}

/** The generated pages by their paths in the project. */
export const pages = Effect.map(commandsPage, (commandsText) => ({
  "docs/reference/http.md": httpPage(),
  "docs/reference/settings.md": settingsPage(),
  "docs/reference/errors.md": errorsPage(),
  "docs/reference/cli.md": commandsText
}))
