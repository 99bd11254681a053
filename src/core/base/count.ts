/** A safe integer that is not negative. The schemas of the admin API check this at run time. */
export type Count = number;
