/** Turns off stack traces in the current `describe` block. Tests that create thousands of expected errors run faster. */
export function omitStackTraces(): void {
  const { stackTraceLimit } = Error;
  before(() => {
    Error.stackTraceLimit = 0;
  });
  after(() => {
    Error.stackTraceLimit = stackTraceLimit;
  });
}
