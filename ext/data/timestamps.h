/* msgpack's timestamps of up to 64 bits: nanoseconds in the upper 30, and seconds since 1970.
 *
 * The calendar's sums let a year begin in March, so that a leap day is its last.
 */
#ifndef PYRAFT_FAST_TIMESTAMPS_H
#define PYRAFT_FAST_TIMESTAMPS_H

#include <Python.h>
#include <datetime.h>

#define SECONDS_BITS 34
#define DAY_SECONDS 86400
#define DAYS_BEFORE_1970 719468 /* from March of the year 0 */

static inline int load_datetime(void)
{
    PyDateTime_IMPORT;
    return PyDateTimeAPI == NULL ? -1 : 0;
}

static inline unsigned days_before_year(unsigned year)
{
    return 365 * year + year / 4 - year / 100 + year / 400;
}

/* March is month 0. Any five months in a row have 153 days. */
static inline unsigned days_before_month(unsigned month)
{
    return (153 * month + 2) / 5;
}

/* Returns 0 unless the value is a datetime in UTC from the years 1970 to 2500. */
static inline int timestamp_of(PyObject *value, uint64_t *timestamp)
{
    if (!PyDateTime_CheckExact(value) || PyDateTime_DATE_GET_TZINFO(value) != PyDateTime_TimeZone_UTC)
        return 0;
    unsigned year = PyDateTime_GET_YEAR(value), month = PyDateTime_GET_MONTH(value);
    if (year < 1970 || year > 2500)
        return 0;
    uint64_t days = days_before_year(year - (month < 3)) + days_before_month((month + 9) % 12)
        + PyDateTime_GET_DAY(value) - 1 - DAYS_BEFORE_1970;
    uint64_t seconds = days * DAY_SECONDS + PyDateTime_DATE_GET_HOUR(value) * 3600
        + PyDateTime_DATE_GET_MINUTE(value) * 60 + PyDateTime_DATE_GET_SECOND(value);
    uint64_t nanoseconds = (uint64_t)PyDateTime_DATE_GET_MICROSECOND(value) * 1000;
    *timestamp = nanoseconds << SECONDS_BITS | seconds;
    return 1;
}

static inline int has_whole_microseconds(uint64_t timestamp)
{
    uint64_t nanoseconds = timestamp >> SECONDS_BITS;
    return nanoseconds < 1000000000 && nanoseconds % 1000 == 0;
}

static inline PyObject *datetime_of(uint64_t timestamp)
{
    uint64_t seconds = timestamp & (((uint64_t)1 << SECONDS_BITS) - 1);
    unsigned days = seconds / DAY_SECONDS + DAYS_BEFORE_1970, clock = seconds % DAY_SECONDS;
    unsigned year = days / 365;
    while (days_before_year(year) > days)
        year--;
    days -= days_before_year(year);
    unsigned month = (5 * days + 2) / 153;
    return PyDateTimeAPI->DateTime_FromDateAndTime(
        year + (month >= 10), (month + 2) % 12 + 1, days - days_before_month(month) + 1,
        clock / 3600, clock / 60 % 60, clock % 60, (timestamp >> SECONDS_BITS) / 1000,
        PyDateTime_TimeZone_UTC, PyDateTimeAPI->DateTimeType);
}

#endif
