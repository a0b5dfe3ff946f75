/** Parsers for the command-line options of the test programs. */
import { InvalidArgumentError } from 'commander';

/** @throws InvalidArgumentError unless `text` is an integer of at least `min` */
export function parseInteger(text: string, min: number): number {
  if (/^\d+$/.test(text) && Number(text) >= min) return Number(text);
  throw new InvalidArgumentError(`Expected an integer of at least ${min}.`);
}

export const parsePositiveInteger = (text: string): number => parseInteger(text, 1);
