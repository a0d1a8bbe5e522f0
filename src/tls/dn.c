/* dn.c - subject names as Go's pkix.Name prints them: the attributes that it has a field for are
 * gathered by kind (all OUs together, the last CN only), in a fixed order; all others follow as
 * OID=#DER. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <openssl/objects.h>
#include <openssl/x509.h>

#include "tls/inside.h"
#include "tls/status.h"

struct dn_text {
    char *ptr;
    size_t len, cap;
    bool failed; /* no memory; later calls do nothing */
};

static void add_bytes(struct dn_text *text, const char *bytes, size_t len)
{
    if (text->failed) {
        return;
    }
    if (text->len + len + 1 > text->cap) {
        size_t cap = (text->len + len + 1) * 2;
        char *grown = realloc(text->ptr, cap);
        if (grown == NULL) {
            text->failed = true;
            return;
        }
        text->ptr = grown;
        text->cap = cap;
    }
    if (len > 0) {
        memcpy(text->ptr + text->len, bytes, len);
    }
    text->len += len;
    text->ptr[text->len] = '\0';
}

static void add_text(struct dn_text *text, const char *words)
{
    add_bytes(text, words, strlen(words));
}

static void add_escaped(struct dn_text *text, const unsigned char *value, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        char c = (char)value[i];
        bool edge = i == 0 || i == len - 1;
        if ((c != '\0' && strchr(",+\"\\<>;", c) != NULL) || (c == ' ' && edge) ||
            (c == '#' && i == 0)) {
            add_bytes(text, "\\", 1);
        }
        add_bytes(text, &c, 1);
    }
}

static const struct {
    int nid;
    const char *name;
} kinds[] = {
    /* In the order in which pkix.Name prints them. */
    { NID_serialNumber, "SERIALNUMBER" },
    { NID_commonName, "CN" },
    { NID_organizationalUnitName, "OU" },
    { NID_organizationName, "O" },
    { NID_postalCode, "POSTALCODE" },
    { NID_streetAddress, "STREET" },
    { NID_localityName, "L" },
    { NID_stateOrProvinceName, "ST" },
    { NID_countryName, "C" },
};
#define KIND_COUNT (sizeof(kinds) / sizeof(kinds[0]))

static int entry_nid(const X509_NAME_ENTRY *entry)
{
    return OBJ_obj2nid(X509_NAME_ENTRY_get_object(entry));
}

static bool has_field(const X509_NAME_ENTRY *entry)
{
    size_t i = 0;
    while (i < KIND_COUNT && kinds[i].nid != entry_nid(entry)) {
        i++;
    }
    return i < KIND_COUNT;
}

/* The value as UTF-8, to be freed with OPENSSL_free(). Returns its length, negative when it is
 * no text. */
static int entry_value(const X509_NAME_ENTRY *entry, unsigned char **ret_value)
{
    return ASN1_STRING_to_UTF8(ret_value, X509_NAME_ENTRY_get_data(entry));
}

static void add_value(struct dn_text *text, const X509_NAME_ENTRY *entry)
{
    unsigned char *value = NULL;
    int len = entry_value(entry, &value);
    if (len >= 0) {
        add_escaped(text, value, (size_t)len);
        OPENSSL_free(value);
    }
}

/* All values of one kind as "OU=a+OU=b". */
static void add_kind(struct dn_text *text, const X509_NAME *name, size_t kind)
{
    bool last_only = kinds[kind].nid == NID_commonName || kinds[kind].nid == NID_serialNumber;
    const X509_NAME_ENTRY *last = NULL;
    bool first = true;
    for (int i = 0; i < X509_NAME_entry_count(name); i++) {
        const X509_NAME_ENTRY *entry = X509_NAME_get_entry(name, i);
        if (entry_nid(entry) != kinds[kind].nid) {
            continue;
        }
        last = entry;
        if (!last_only) {
            add_text(text, !first ? "+" : text->len > 0 ? "," : "");
            add_text(text, kinds[kind].name);
            add_text(text, "=");
            add_value(text, entry);
            first = false;
        }
    }
    if (last_only && last != NULL && ASN1_STRING_length(X509_NAME_ENTRY_get_data(last)) > 0) {
        add_text(text, text->len > 0 ? "," : "");
        add_text(text, kinds[kind].name);
        add_text(text, "=");
        add_value(text, last);
    }
}

static bool go_printable(const unsigned char *value, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        unsigned char c = value[i];
        bool word = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
        if (!word && (c == '\0' || strchr(" '()+,-./:=?", c) == NULL)) {
            return false;
        }
    }
    return true;
}

/* Go encodes a text again, as the simplest type that fits, whatever the certificate's was. */
static void add_der(struct dn_text *text, const X509_NAME_ENTRY *entry)
{
    unsigned char *value = NULL, *der = NULL;
    int len = entry_value(entry, &value), der_len = -1;
    if (len >= 0) {
        ASN1_TYPE *type = ASN1_TYPE_new();
        ASN1_STRING *copy = ASN1_STRING_type_new(
            go_printable(value, (size_t)len) ? V_ASN1_PRINTABLESTRING : V_ASN1_UTF8STRING);
        if (type != NULL && copy != NULL && ASN1_STRING_set(copy, value, len) == 1) {
            ASN1_TYPE_set(type, ASN1_STRING_type(copy), copy); /* takes it */
            copy = NULL;
            der_len = i2d_ASN1_TYPE(type, &der);
        }
        ASN1_STRING_free(copy);
        ASN1_TYPE_free(type);
        OPENSSL_free(value);
        text->failed = text->failed || der_len < 0;
    }
    for (int i = 0; i < der_len; i++) {
        char hex[3];
        snprintf(hex, sizeof(hex), "%02x", der[i]);
        add_bytes(text, hex, 2);
    }
    OPENSSL_free(der);
}

static void add_fields(struct dn_text *text, const X509_NAME *name)
{
    add_bytes(text, "", 0); /* there is a NUL, also in an empty one */
    for (size_t kind = 0; kind < KIND_COUNT; kind++) {
        add_kind(text, name, kind);
    }
}

char *rb_tls_dn_sequence(const X509_NAME *name)
{
    struct dn_text text = { 0 };
    add_fields(&text, name);
    if (text.failed) {
        free(text.ptr);
        return NULL;
    }
    return text.ptr;
}

bool rb_tls_dn_go(const X509_NAME *name, char **ret_text, size_t *ret_len)
{
    struct dn_text text = { 0 };
    add_fields(&text, name);
    for (int i = X509_NAME_entry_count(name) - 1; i >= 0; i--) {
        const X509_NAME_ENTRY *entry = X509_NAME_get_entry(name, i);
        if (has_field(entry)) {
            continue;
        }
        char oid[128];
        OBJ_obj2txt(oid, sizeof(oid), X509_NAME_ENTRY_get_object(entry), 1);
        add_text(&text, text.len > 0 ? "," : "");
        add_text(&text, oid);
        add_text(&text, "=#");
        add_der(&text, entry);
    }
    if (text.failed) {
        free(text.ptr);
        return false;
    }
    *ret_text = text.ptr;
    *ret_len = text.len;
    return true;
}
