/** The text of a schedule, as people write it in a crontab. */
import * as Cron from "effect/Cron"
import * as Result from "effect/Result"

/**
 * The shorthands of crontab(5). They are stored expanded, so that every version of Titan can read
 * them.
 */
const names: Readonly<Record<string, string>> = {
  "@yearly": "0 0 1 1 *",
  "@annually": "0 0 1 1 *",
  "@monthly": "0 0 1 * *",
  "@weekly": "0 0 * * 0",
  "@daily": "0 0 * * *",
  "@midnight": "0 0 * * *",
  "@hourly": "0 * * * *"
}

/** Patterns of cron syntax that Titan doesn't support, each with a hint for the error message. */
const advice: ReadonlyArray<readonly [RegExp, string]> = [
  [/^@reboot$/i, "a job of a cluster has no start of a machine to wait for; use a time"],
  [/^@every/i, "write the times, such as \"*/5 * * * *\" for every 5 minutes"],
  [/^@/, `the names are ${Object.keys(names).join(", ")}`],
  [/^(?:CRON_)?TZ=/i, "give the time zone as an option of its own"],
  [/^\S+(?:\s+\S+){6,}$/, "there are more than 6 fields; a schedule has no year, and the command is given separately"],
  [/^\S+(?:\s+\S+){0,3}$/, "there are fewer than 5 fields: minute, hour, day of the month, month, weekday"],
  [/(?:^|\s)H|~/, "a random time is not supported; choose one"],
  [/\?/, "write * instead of ?"],
  [
    /(?:^|[\s,])(?:L|\d+L|\d*W|LW)(?=[\s,]|$)|#/i,
    "L, W and # are not supported; run the command on all days that come into question, and let it check the date"
  ]
]

/** A range that ends before it begins, such as `22-2`. */
const backward = /(?:^|[\s,])([a-z\d]+-[a-z\d]+)/gi

/** Returns what is wrong with an expression that `Cron.parse` refuses. */
const describeScheduleError = (text: string, message: string): string => {
  const known = advice.find(([pattern]) => pattern.test(text))?.[1]
  if (known !== undefined) return known
  if (message !== "Invalid value range") return message
  const ranges = [...text.matchAll(backward)].map(([, range]) => range).join(" or ")
  return `the range ${ranges} ends before it begins; write two ranges, such as 22-23,0-2 instead of 22-2`
}

/** Returns the expression to store, or the problem with the text. */
export const read = (given: string): Result.Result<string, string> => {
  const text = given.trim()
  const name = text.toLowerCase()
  const expression = (Object.hasOwn(names, name) ? names[name] : undefined) ?? text
  return Result.mapBoth(Cron.parse(expression), {
    onFailure: ({ message }) =>
      `the schedule ${JSON.stringify(given)} is not a cron expression, such as "0 3 * * *": ${
        describeScheduleError(text, message)
      }`,
    onSuccess: () => expression
  })
}
