/* Lua 5.1 pattern matching with a step limit.
 *
 * Lua's own matcher can run for years on a short pattern (`('a?'):rep(40) .. 'b'`) without
 * calling a hook. Here every character test costs one of the script's remaining steps. This file
 * does not use Lua's API. Strings and patterns must be zero-terminated, as Lua's are. */
#ifndef PYRAFT_FAST_LUA_SEARCH_H
#define PYRAFT_FAST_LUA_SEARCH_H

#include <ctype.h>
#include <stddef.h>
#include <string.h>

#define PARTS_MAX 32    /* captures */
#define PART_OPEN -1    /* as a size: the capture is not closed yet */
#define PART_PLACE -2   /* as a size: the position capture `()` */
#define SEARCH_DEPTH 1000 /* recursion limit for repetitions and captures */

typedef struct {
    const char *begin;
    ptrdiff_t size;
} lua_part;

typedef struct {
    const char *text, *end;
    long long *steps_left;
    const char *trouble; /* what is wrong with the pattern; "" when no steps are left */
    int depth, count;
    lua_part parts[PARTS_MAX];
} lua_search;

static const char *search_rest(lua_search *search, const char *at, const char *item);

static const char *search_fails(lua_search *search, const char *trouble) {
    if (search->trouble == NULL) search->trouble = trouble;
    return NULL;
}

static int search_pay(lua_search *search, ptrdiff_t steps) {
    *search->steps_left -= steps;
    if (*search->steps_left > 0) return 1;
    search_fails(search, "");
    return 0;
}

/* Whether a character is in the class `%name`. */
static int is_in_class(int character, int name) {
    int found;
    switch (tolower(name)) {
    case 'a': found = isalpha(character); break;
    case 'c': found = iscntrl(character); break;
    case 'd': found = isdigit(character); break;
    case 'l': found = islower(character); break;
    case 'p': found = ispunct(character); break;
    case 's': found = isspace(character); break;
    case 'u': found = isupper(character); break;
    case 'w': found = isalnum(character); break;
    case 'x': found = isxdigit(character); break;
    case 'z': found = character == 0; break;
    default: return name == character;
    }
    return isupper(name) ? !found : found != 0;
}

/* Whether a character is in the set from `[` to `]`. */
static int is_in_set(int character, const char *set, const char *closing) {
    int wanted = set[1] != '^';
    const unsigned char *at = (const unsigned char *) set + (wanted ? 1 : 2);
    const unsigned char *end = (const unsigned char *) closing;
    for (; at < end; at++) {
        if (*at == '%') {
            at++;
            if (is_in_class(character, *at)) return wanted;
        } else if (at[1] == '-' && at + 2 < end) {
            if (at[0] <= character && character <= at[2]) return wanted;
            at += 2;
        } else if (*at == character) {
            return wanted;
        }
    }
    return !wanted;
}

/* The end of a character, class or set, or NULL if it is malformed. */
static const char *item_end(lua_search *search, const char *item) {
    const char *at = item + 1;
    if (*item == '%') {
        return *at ? at + 1 : search_fails(search, "malformed pattern (ends with '%')");
    }
    if (*item != '[') return at;
    if (*at == '^') at++;
    do { /* a leading `]` belongs to the set */
        if (*at == 0) return search_fails(search, "malformed pattern (missing ']')");
        if (*at++ == '%' && *at != 0) at++;
    } while (*at != ']');
    return at + 1;
}

static int item_fits(const lua_search *search, const char *at, const char *item, const char *end) {
    int character = (unsigned char) *at;
    if (at >= search->end) return 0;
    if (*item == '.') return 1;
    if (*item == '%') return is_in_class(character, (unsigned char) item[1]);
    if (*item == '[') return is_in_set(character, item, end - 1);
    return (unsigned char) *item == character;
}

/* `*` and `+`: greedy repetition. */
static const char *search_most(lua_search *search, const char *at, const char *item, const char *end) {
    const char *last = at, *found = NULL;
    while (item_fits(search, last, item, end)) last++;
    if (!search_pay(search, (last - at) * (end - item))) return NULL;
    for (; last >= at && found == NULL && search->trouble == NULL; last--)
        found = search_rest(search, last, end + 1);
    return found;
}

/* `-`: lazy repetition. */
static const char *search_least(lua_search *search, const char *at, const char *item, const char *end) {
    for (;; at++) {
        const char *found = search_rest(search, at, end + 1);
        if (found != NULL || search->trouble != NULL) return found;
        if (!search_pay(search, end - item) || !item_fits(search, at, item, end)) return NULL;
    }
}

static const char *search_part(lua_search *search, const char *at, const char *item) {
    int is_place = item[1] == ')';
    lua_part *part = &search->parts[search->count];
    const char *found;
    if (search->count == PARTS_MAX) return search_fails(search, "too many captures");
    part->begin = at;
    part->size = is_place ? PART_PLACE : PART_OPEN;
    search->count++;
    found = search_rest(search, at, item + 1 + is_place);
    if (found == NULL) search->count--;
    return found;
}

static const char *search_part_end(lua_search *search, const char *at, const char *item) {
    int place = search->count - 1;
    const char *found;
    while (place >= 0 && search->parts[place].size != PART_OPEN) place--;
    if (place < 0) return search_fails(search, "invalid pattern capture");
    search->parts[place].size = at - search->parts[place].begin;
    found = search_rest(search, at, item + 1);
    if (found == NULL) search->parts[place].size = PART_OPEN;
    return found;
}

/* `%1`: a back reference. */
static const char *search_again(lua_search *search, const char *at, int digit) {
    int place = digit - '1';
    const lua_part *part = &search->parts[place];
    if (place < 0 || place >= search->count || part->size == PART_OPEN)
        return search_fails(search, "invalid capture index");
    if (part->size == PART_PLACE || part->size > search->end - at) return NULL;
    if (!search_pay(search, part->size)) return NULL;
    return memcmp(part->begin, at, (size_t) part->size) ? NULL : at + part->size;
}

/* `%b()`: a balanced pair. */
static const char *search_pair(lua_search *search, const char *at, const char *pair) {
    const char *from = at;
    int open = 1;
    if (pair[0] == 0 || pair[1] == 0) return search_fails(search, "unbalanced pattern");
    if (at >= search->end || *at != pair[0]) return NULL;
    while (open > 0 && ++at < search->end)
        open += *at == pair[1] ? -1 : *at == pair[0];
    return search_pay(search, at - from) && open == 0 ? at + 1 : NULL;
}

/* `%f[set]`: a frontier, where a run of the set begins. */
static const char *search_edge(lua_search *search, const char *at, const char *set) {
    const char *end;
    int before = at == search->text ? 0 : (unsigned char) at[-1];
    if (*set != '[') return search_fails(search, "missing '[' after '%f' in pattern");
    end = item_end(search, set);
    if (end == NULL || !search_pay(search, end - set)) return NULL;
    return !is_in_set(before, set, end - 1) && is_in_set((unsigned char) *at, set, end - 1) ? end : NULL;
}

/* Match the pattern from `item` on at `at`. Returns the end of the match, or NULL. */
static const char *search_rest(lua_search *search, const char *at, const char *item) {
    const char *end, *found = NULL;
    if (search->depth == SEARCH_DEPTH) return search_fails(search, "pattern too complex");
    search->depth++;
    while (search_pay(search, 1)) {
        if (*item == 0) {
            found = at;
        } else if (*item == '(') {
            found = search_part(search, at, item);
        } else if (*item == ')') {
            found = search_part_end(search, at, item);
        } else if (*item == '$' && item[1] == 0) {
            found = at == search->end ? at : NULL;
        } else if (*item == '%' && item[1] == 'b') {
            if ((at = search_pair(search, at, item + 2)) == NULL) break;
            item += 4;
            continue;
        } else if (*item == '%' && item[1] == 'f') {
            if ((item = search_edge(search, at, item + 2)) == NULL) break;
            continue;
        } else if (*item == '%' && isdigit((unsigned char) item[1])) {
            if ((at = search_again(search, at, item[1])) == NULL) break;
            item += 2;
            continue;
        } else if ((end = item_end(search, item)) == NULL || !search_pay(search, end - item - 1)) {
            break;
        } else if (*end == '*') {
            found = search_most(search, at, item, end);
        } else if (*end == '-') {
            found = search_least(search, at, item, end);
        } else if (!item_fits(search, at, item, end)) {
            if (*end != '?') break;
            item = end + 1;
            continue;
        } else if (*end == '+') {
            found = search_most(search, at + 1, item, end);
        } else if (*end == '?') {
            found = search_rest(search, at + 1, end + 1);
            if (found == NULL && search->trouble == NULL) {
                item = end + 1;
                continue;
            }
        } else {
            at++;
            item = end;
            continue;
        }
        break;
    }
    search->depth--;
    return found;
}

/* Match a whole pattern at one place. */
static const char *search_at(lua_search *search, const char *at, const char *pattern) {
    search->count = search->depth = 0;
    return search_rest(search, at, pattern);
}

/* Move `*at` to the first match, and return the end of that match or NULL. */
static const char *search_from(lua_search *search, const char **at, const char *pattern) {
    const char *found;
    int is_fixed = *pattern == '^';
    for (;; ++*at) {
        found = search_at(search, *at, pattern + is_fixed);
        if (found != NULL || search->trouble != NULL || is_fixed || *at == search->end) return found;
    }
}

#endif
