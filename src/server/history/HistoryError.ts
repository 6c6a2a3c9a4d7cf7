/** Makes the errors of a replay. */
import { HistoryError } from "../../services/errors/HistoryError.ts"

export { HistoryError }

export const notKept = (message: string): HistoryError => new HistoryError({ reason: "NotKept", message })

export const unreadable = (message: string): HistoryError => new HistoryError({ reason: "Unreadable", message })
