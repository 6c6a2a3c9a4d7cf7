/**
 * The encodings of earlier feature levels (`state/LevelRules.ts`). Never change them, because
 * servers must compute the same bytes when they replay an old log.
 */
import { type ConversionEncodings, type Encodings, ordered, sorted, whole } from "../encoding/StateEncoding.ts"

const conversion: ConversionEncodings = { old: { keepsUnfit: true }, next: ordered, hash: sorted }

export const beforeExtras: Encodings = {
  snapshot: { isLenient: true, isPrecise: true, keepsUnfit: true, marksDefaults: true, notesLosses: true },
  comparison: { isLenient: true, isPrecise: true, keepsUnfit: true },
  hashedCopy: { isLenient: true, keepsUnfit: true },
  initial: { isLenient: true, isPrecise: true },
  conversion: {
    old: { isLenient: true, isPrecise: true, keepsUnfit: true, marksDefaults: true, notesLosses: true },
    next: { isLenient: true, isPrecise: true, notesLosses: true },
    hash: { isLenient: true, sorts: "ExceptJsonText" }
  }
}

export const beforePreciseValues: Encodings = {
  snapshot: { keepsUnfit: true, marksDefaults: true },
  comparison: { keepsUnfit: true },
  hashedCopy: { keepsUnfit: true },
  initial: ordered,
  conversion
}

export const beforeExactStates: Encodings = {
  snapshot: ordered,
  comparison: ordered,
  hashedCopy: ordered,
  initial: ordered,
  conversion
}

export const beforeOwnMachines: Encodings = {
  snapshot: whole,
  comparison: whole,
  hashedCopy: whole,
  initial: whole,
  conversion
}
