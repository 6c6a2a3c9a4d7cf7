/** `titan machine export MACHINE`: prints a machine's state as lines of JSON. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Effect from "effect/Effect"
import * as Moment from "../data/Moment.ts"
import * as SnapshotSave from "../data/SnapshotSave.ts"

// The other commands of `titan machine` start faster without the code for snapshots and archives.
const loadExporter = Effect.promise(() => import("./export/Exporter.ts"))

export const command = Command.make("export", {
  machine: Argument.String("MACHINE").pipe(Argument.withDescription("The name of the machine")),
  from: Flag.String("from").pipe(
    Flag.withMetavar("file|location"),
    Flag.optional,
    Flag.withDescription(
      "A backup, or - for one on standard input. Or an archive: its directory, or s3://BUCKET/PREFIX; default: the running cluster"
    )
  ),
  ...Moment.flags,
  program: Flag.String("program").pipe(
    Flag.withMetavar("file"),
    Flag.optional,
    Flag.withDescription(
      "The module that exports the machine with its handlers, and starts no server. Needed if the machine has applied a command between the archive's last snapshot and the moment"
    )
  ),
  withSecrets: Flag.Boolean("with-secrets").pipe(
    Flag.withDefault(false),
    Flag.withDescription("Export a state that has Redacted values, and print them in plain text")
  ),
  ...SnapshotSave.clusterFlags
}, (flags) => Effect.flatMap(loadExporter, ({ run }) => run(flags))).pipe(
  Command.withDescription(
    "Print a machine's state as JSON, one line for each row. The last line has \"complete\":true. A running cluster needs a token with the role admin. Exit code 3: no such machine"
  ),
  Command.withExamples([
    { command: "titan machine export wallet > wallet.jsonl", description: "Save the present state" },
    {
      command: "titan machine export wallet --from archive --at 2027-03-03T23:59:59Z --program wallet.ts",
      description: "Print the state at a moment of the archive"
    }
  ])
)
