/** The warnings about a cluster that a slow flush or a pause of the test's machine causes. */
import { problems } from "../../src/services/health/Problems.ts"

const { elections, pauses, slowDisk, slowNetwork } = problems

const toPattern = (text: string): string => text.replaceAll(/[.*+?^$()|[\]\\]/g, "\\$&").replaceAll(/\{\w+\}/g, ".+")

/** Matches any of the warnings. */
export const strain: string = [elections, pauses, slowDisk, slowNetwork].map(({ text }) => toPattern(text)).join("|")

const warnings = new RegExp(`\\n(?:${strain}).*`, "g")

/** Removes these warnings from the output. Waiting does not help, because most last for minutes. */
export const withoutStrain = (printed: string): string => printed.replaceAll(warnings, "")
