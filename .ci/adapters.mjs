/** The modules in protocol/client/adapters that both packages export under their own names. */
export const ADAPTERS = ['keyv', 'express-session', 'express-rate-limit', 'bullmq', 'bull-board'];

/** The modules of the CommonJS build: the adapters, and the module that they share. */
export const ADAPTER_MODULES = [...ADAPTERS, 'key-space'];
