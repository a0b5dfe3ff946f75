/** Parsers for the command-line options of the soak tests. */
import { InvalidArgumentError } from 'commander';
import { parseDuration } from '../../tui/syntax/value.js';
import { MIB } from './measurements.js';

/** @throws InvalidArgumentError unless `text` is an integer of at least 1 */
export function parsePositiveInteger(text: string): number {
  const value = Number(text);
  if (!Number.isInteger(value) || value < 1) throw new InvalidArgumentError('Expected an integer of at least 1.');
  return value;
}

/** Returns the duration in ms. @throws InvalidArgumentError if `text` is not a positive duration */
export function parseDurationOption(text: string): number {
  const ms = parseDuration(text);
  if (ms === undefined || ms === 0) throw new InvalidArgumentError('Expected a duration, such as 2s or 500ms.');
  return ms;
}

/** Parses a number of MiB, and returns it in bytes. @throws InvalidArgumentError unless it is a positive integer */
export function parseMebibytes(text: string): number {
  return parsePositiveInteger(text) * MIB;
}
