/**
 * Finds a variable that was probably meant as a setting that protects the data, such as
 * `TITAN_BACKUP_PATH`. A server that ignored it would run without backups, for example, and nobody
 * would notice before the data is lost.
 */
import { existsSync } from "node:fs"
import { nearest } from "../../support/KnownOptions.ts"
import { type Key, keys } from "./ServerSettings.ts"
import { variable } from "./SettingNames.ts"
import { isFromTitan, isOfKubernetes } from "./VariableName.ts"

const prefix = "TITAN_"

/** A program may have its own variables with the prefix, so other similar names aren't refused. */
const protecting: ReadonlyArray<Key> = [
  "archive",
  "archiveKeep",
  "backupDir",
  "backupEvery",
  "backupKeep",
  "directory",
  "holdUpgrades",
  "join",
  "peers",
  "tokens"
]

/** Words that show the setting which a name means, although the rest of the name differs. */
const keywords: ReadonlyArray<readonly [pattern: RegExp, meant: string]> = [
  [/BACKUP|^SNAPSHOTS?_?(?:DIR|PATH)/, "BACKUP_DIR"],
  [/ARCHIV|BUCKET|^S3/, "ARCHIVE"],
  [/TOKENS|^(?:TOKEN|AUTH)_?(?:FILES?|PATH)$/, "TOKENS"],
  [/^JOIN/, "JOIN"],
  [/^(?:CONF(?:I?G)?|SETTINGS)(?:_?(?:FILE|PATH))?$/, "CONFIG"]
]

/** Variables with the token of a client resemble `TITAN_TOKENS`. */
const isOfClient = (name: string): boolean => /^TITAN_TOKEN(?:$|_(?!FILES$|PATH$))/.test(name)

/** Returns the variables of the settings that `name` resembles, if it is no setting itself. */
const meantBy = (name: string): ReadonlyArray<string> => {
  const known = [...keys.map((key) => variable(key).slice(prefix.length)), "CONFIG"]
  const given = /^titan[_.-]*(.+)$/i.exec(name)?.[1]?.toUpperCase().replaceAll(/[.-]/g, "_")
  if (given === undefined || known.some((one) => name === `${prefix}${one}`)) return []
  // With another prefix, as in TITANIUM_ARCHIVE, only the exact name of a setting counts.
  const similar = name.startsWith(prefix)
    ? [nearest(given, known), keywords.find(([pattern]) => pattern.test(given))?.[1]]
    : [given]
  return similar.flatMap((one) => one === undefined ? [] : [`${prefix}${one}`])
}

/**
 * Returns the problem if a variable looks like a misspelling of an unset `protecting` setting.
 * `lacksFile` is true for a command that could read a settings file, but has none.
 */
export const problem = (
  environment: Readonly<Record<string, string | undefined>>,
  values: Partial<Record<Key, unknown>>,
  lacksFile = false
): string | undefined => {
  const unset = protecting.filter((key) => values[key] === undefined).map((key) => variable(key))
  if (lacksFile) unset.push(`${prefix}CONFIG`)
  for (const [name, value = ""] of Object.entries(environment)) {
    if (name === "TITAN_TOKEN" && values.tokens === undefined && existsSync(value)) {
      return "TITAN_TOKEN names a file, but is for the token of a client; did you mean TITAN_TOKENS?"
    }
    if (isOfClient(name) || isFromTitan(name) || isOfKubernetes(name, value)) continue
    const meant = meantBy(name).find((one) => unset.includes(one))
    if (meant !== undefined) {
      return `${name} is no setting; did you mean ${meant}? Correct it, or give it a name without ${prefix}`
    }
  }
  return undefined
}
