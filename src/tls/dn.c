/* dn.c - subject names as Go's pkix.Name prints them: the attributes that it has a field for are
 * gathered by kind (all OUs together, the last CN only), in a fixed order; all others follow as
 * OID=#DER. */
#include <string.h>

#include <openssl/objects.h>
#include <openssl/x509.h>

#include "base/out.h"
#include "tls/inside.h"
#include "tls/status.h"

static void add_escaped(struct rb_out *text, const unsigned char *value, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        char c = (char)value[i];
        bool edge = i == 0 || i == len - 1;
        if ((c != '\0' && strchr(",+\"\\<>;", c) != NULL) || (c == ' ' && edge) ||
            (c == '#' && i == 0)) {
            rb_out_add(text, "\\", 1);
        }
        rb_out_add(text, &c, 1);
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

static void add_value(struct rb_out *text, const X509_NAME_ENTRY *entry)
{
    unsigned char *value = NULL;
    int len = entry_value(entry, &value);
    if (len >= 0) {
        add_escaped(text, value, (size_t)len);
        OPENSSL_free(value);
    }
}

/* All values of one kind as "OU=a+OU=b". */
static void add_kind(struct rb_out *text, const X509_NAME *name, size_t kind)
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
            rb_out_puts(text, !first ? "+" : text->len > 0 ? "," : "");
            rb_out_puts(text, kinds[kind].name);
            rb_out_puts(text, "=");
            add_value(text, entry);
            first = false;
        }
    }
    if (last_only && last != NULL && ASN1_STRING_length(X509_NAME_ENTRY_get_data(last)) > 0) {
        rb_out_puts(text, text->len > 0 ? "," : "");
        rb_out_puts(text, kinds[kind].name);
        rb_out_puts(text, "=");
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
static void add_der(struct rb_out *text, const X509_NAME_ENTRY *entry)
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
        rb_out_printf(text, "%02x", der[i]);
    }
    OPENSSL_free(der);
}

static void add_fields(struct rb_out *text, const X509_NAME *name)
{
    for (size_t kind = 0; kind < KIND_COUNT; kind++) {
        add_kind(text, name, kind);
    }
}

/* Gives the text, with a NUL, for the caller to free(). NULL: no memory. */
static char *give_text(struct rb_out *text)
{
    (void)rb_out_text(text);
    if (text->failed) {
        rb_out_deinit(text);
    }
    return (char *)text->bytes;
}

char *rb_tls_dn_sequence(const X509_NAME *name)
{
    struct rb_out text = { 0 };
    add_fields(&text, name);
    return give_text(&text);
}

bool rb_tls_dn_go(const X509_NAME *name, char **ret_text, size_t *ret_len)
{
    struct rb_out text = { 0 };
    add_fields(&text, name);
    for (int i = X509_NAME_entry_count(name) - 1; i >= 0; i--) {
        const X509_NAME_ENTRY *entry = X509_NAME_get_entry(name, i);
        if (has_field(entry)) {
            continue;
        }
        char oid[128];
        OBJ_obj2txt(oid, sizeof(oid), X509_NAME_ENTRY_get_object(entry), 1);
        rb_out_puts(&text, text.len > 0 ? "," : "");
        rb_out_puts(&text, oid);
        rb_out_puts(&text, "=#");
        add_der(&text, entry);
    }
    char *const whole = give_text(&text);
    if (whole == NULL) {
        return false;
    }
    *ret_text = whole;
    *ret_len = text.len;
    return true;
}
