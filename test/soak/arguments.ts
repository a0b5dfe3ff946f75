/** What the options of a soak may be. */
import { InvalidArgumentError } from 'commander';
import { parseDuration } from '../../tui/grammar/value.js';
import { MIB } from './figures.js';

/** @throws InvalidArgumentError */
export function parsePositiveInteger(text: string): number {
  const value = Number(text);
  if (!Number.isInteger(value) || value < 1) throw new InvalidArgumentError('Expected an integer of at least 1.');
  return value;
}

/** Of ms. @throws InvalidArgumentError */
export function parseDurationOption(text: string): number {
  const ms = parseDuration(text);
  if (ms === undefined || ms === 0) throw new InvalidArgumentError('Expected a duration, such as 2s or 500ms.');
  return ms;
}

/** MiB, told in bytes. @throws InvalidArgumentError */
export function parseMebibytes(text: string): number {
  return parsePositiveInteger(text) * MIB;
}
