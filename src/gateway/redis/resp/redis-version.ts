/** The Redis version whose commands the gateway follows. Clients use it to detect features. */
export const REDIS_VERSION = "7.2.4";
