/** Shortens an application's text so that its reader can see the cut. */

const TRUNCATION_MARK = '... [truncated]';

/** Returns at most `length_max` characters, including the mark. Replaces unpaired surrogates, which UTF-8 lacks. */
export function truncateText(text: string, length_max: number): string {
  const mark = text.length > length_max ? TRUNCATION_MARK : '';
  return text.slice(0, length_max - mark.length).toWellFormed() + mark;
}
