/** Tells a developer how to start from scratch when an edited program no longer fits its data. */
import { resolve } from "node:path"
import { StorageError } from "../../services/Storage.ts"
import * as SettingNames from "../settings/SettingNames.ts"

/**
 * The environment variable in which `titan dev` passes advice on how to start afresh, if it has
 * created the data.
 */
export const variable = "TITAN_DEV_FRESH"

/** Returns true if `titan dev` has chosen `directory`, and deletes it on request. */
export const isOwnData = (directory: string, environment: NodeJS.ProcessEnv = process.env): boolean =>
  (environment[variable] ?? "") !== "" && environment[SettingNames.variable("directory")] === resolve(directory)

/**
 * Adds the advice in `TITAN_DEV_FRESH` to the error of a program that doesn't fit its data. The
 * advice is to delete the data, so it is added only if `directory` is the one that `titan dev`
 * chose. A program's options can name another directory, which may hold data that matters.
 */
export const add = <E>(error: E, directory: string, environment: NodeJS.ProcessEnv = process.env): E | StorageError => {
  if (!(error instanceof StorageError) || error.reason !== "Unsupported") return error
  if (!isOwnData(directory, environment)) return error
  const { message, path, problem, reason } = error
  return new StorageError({
    reason,
    path,
    message: `${message}\nThis data belongs to titan dev, so you can delete it instead: ${environment[variable]}`,
    ...(problem === undefined ? {} : { problem })
  })
}
