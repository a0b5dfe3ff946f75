/**
 * Receives the current usage of a budget for work in progress. The simulator checks that no usage is ever negative, and
 * that each is zero in an idle cluster. Otherwise a miscount would slowly lift a limit, or stall the clients.
 */
export type BudgetVisitor = (name: string, used: number) => void;
