/** Something that is not as it should be. */
export interface Problem {
  readonly what: string;
  /** What to do about it. */
  readonly mend: string;
  /** Something stands still because of it. */
  readonly stops?: true;
}
